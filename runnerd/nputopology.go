package runnerd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/config"
	"skerry.internal/npu"
	"skerry.internal/npu/ascend"
)

// AscendTopology overrides the detected rules for which chips may share a lease.
type AscendTopology struct {
	// Server type: 910, a2-box16, a3, 300i-duo, or none for no rules. Empty detects it, unless another topology key is set.
	Server string `yaml:"server"`
	// Number of consecutive physical ids in an HCCS ring. 0 means the server type's.
	RingSize int `yaml:"ring_size"`
	// Number of chips on a card, if leases must take whole cards. 0 means the server type's.
	CardSize int `yaml:"card_size"`
	// Allowed numbers of chips in a lease. Empty means the server type's.
	Counts []int `yaml:"counts"`
}

// rules returns nil if the driver should detect them.
func (t AscendTopology) rules() *npu.Topology {
	if t.Server == "" && t.RingSize == 0 && t.CardSize == 0 && len(t.Counts) == 0 {
		return nil
	}
	rules := npu.Topology{Name: "custom"}
	for _, known := range ascend.Topologies() {
		if strings.EqualFold(known.Name, t.Server) {
			rules = known
		}
	}
	if t.RingSize > 0 || t.CardSize > 0 {
		rules.RingSize, rules.CardSize = t.RingSize, t.CardSize
	}
	if len(t.Counts) > 0 {
		rules.Counts = t.Counts
	}
	return &rules
}

func (t AscendTopology) validate() error {
	const field = "npu.ascend.topology"
	var names []string
	for _, known := range ascend.Topologies() {
		names = append(names, known.Name)
	}
	switch {
	case t.Server != "" && !slices.Contains(names, strings.ToLower(t.Server)):
		return &config.FieldError{Field: field + ".server", Problem: fmt.Sprintf("%q is not a server type", t.Server), Remedy: "omit it, or use one of " + strings.Join(names, ", ")}
	case min(t.RingSize, t.CardSize) != 0:
		return &config.FieldError{Field: field, Problem: fmt.Sprintf("has ring_size %d and card_size %d", t.RingSize, t.CardSize), Remedy: "set at most one of them, to a positive number"}
	case len(t.Counts) > 0 && slices.Min(t.Counts) < 1:
		return &config.FieldError{Field: field + ".counts", Problem: "has a number below 1", Remedy: "list lease sizes, such as [1, 2, 4, 8]"}
	}
	return nil
}

func (a AscendPaths) validate() error {
	for i, script := range a.SetEnv {
		if !filepath.IsAbs(script) {
			return &config.FieldError{Field: fmt.Sprintf("npu.ascend.set_env[%d]", i), Problem: fmt.Sprintf("%q is not an absolute path", script), Remedy: "give the full path of set_env.sh"}
		}
	}
	if a.Scan != "" && a.Scan != scanHost && a.Scan != scanSandbox {
		return &config.FieldError{Field: "npu.ascend.scan", Problem: fmt.Sprintf("is %q", a.Scan), Remedy: "omit it, or use host or sandbox"}
	}
	return a.Topology.validate()
}

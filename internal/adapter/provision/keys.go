package provision

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"

	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Keys are the settings that a pool has with every scheduler.
type Keys struct {
	Projects     []string          `yaml:"projects"`
	Devices      *uint32           `yaml:"devices"`
	Labels       map[string]string `yaml:"labels"`
	Volumes      []string          `yaml:"volumes"`
	Slots        uint32            `yaml:"slots"`
	Min          uint32            `yaml:"min"`
	Max          *uint32           `yaml:"max"`
	IdleTimeout  config.Duration   `yaml:"idle_timeout"`
	StartTimeout config.Duration   `yaml:"start_timeout"`
	Handover     config.Duration   `yaml:"handover"`
}

// StartAllowance is the part of an allocation that a pilot may need to start.
const StartAllowance = time.Minute

var (
	poolName    = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,39}$`)
	projectName = lazyre.New(`^[a-z0-9][a-z0-9._-]{0,62}$`)
)

// Complete applies the defaults for jobs with a time limit, and checks the result. An error's field is relative to the pool.
func (k *Keys) Complete(name string, limit time.Duration) *config.FieldError {
	k.Max = cmp.Or(k.Max, new(max(1, k.Min)))
	k.Devices = cmp.Or(k.Devices, new(uint32))
	k.IdleTimeout = cmp.Or(k.IdleTimeout, config.Duration(10*time.Minute))
	k.StartTimeout = cmp.Or(k.StartTimeout, config.Duration(10*time.Minute))
	k.Handover = cmp.Or(k.Handover, config.Duration(min(5*time.Minute, limit/4)))
	switch {
	case !poolName.MatchString(name):
		return Invalid("", "use 1 to 40 of a-z 0-9 . _ -, starting with a letter or digit", "is not a pool name")
	case limit < 2*time.Minute:
		return Invalid("time_limit", "write for example 4h", "is missing or less than 2 minutes")
	case k.Handover.D() < time.Second || k.Handover.D() > 12*time.Hour || k.MaxTimeout(limit) < time.Second:
		return Invalid("handover", "leave it out for the default", "must be from 1s to 12h, and over a minute less than time_limit")
	case k.Min > *k.Max:
		return Invalid("min", "raise max", "is more than max")
	}
	return cmp.Or(k.checkLabels(), k.checkProjects())
}

func (k *Keys) checkLabels() *config.FieldError {
	for key, value := range k.Labels {
		switch {
		case key == skerryv1.LabelPool:
			return Invalid("labels.pool", "remove it", "is always the pool's name")
		case strings.ContainsFunc(key+value, unicode.IsControl):
			return Invalid("labels", "write it on one line", "has a control character")
		case key == "" || strings.Contains(key, "="):
			return Invalid("labels", "write for example {rack: r4}", "%q is not a label name", key)
		}
	}
	return nil
}

func (k *Keys) checkProjects() *config.FieldError {
	if k.Projects != nil && len(k.Projects) == 0 {
		return Invalid("projects", `name a project, or "*" for all; max: 0 closes a pool`, "is empty")
	}
	for _, name := range k.Projects {
		if name != skerryv1.AllProjects && !projectName.MatchString(name) {
			return Invalid("projects", `use the names given to skerry token create --project, or "*" for all`, "%q is not a project name", name)
		}
	}
	return nil
}

// MaxTimeout is the longest command that fits into a new job.
func (k *Keys) MaxTimeout(limit time.Duration) time.Duration {
	return limit - k.Handover.D() - StartAllowance
}

// Spec describes a pool whose jobs have these CPUs and bytes of memory.
func (k *Keys) Spec(name string, cpus uint32, memory int64, maxTimeout time.Duration) *skerryv1.PoolSpec {
	return &skerryv1.PoolSpec{Name: name, Labels: k.Labels, Cpus: float64(cpus), Memory: uint64(batch.SandboxMemory(memory)),
		Npus: *k.Devices, Volumes: k.Volumes, Slots: cmp.Or(k.Slots, max(8, 4*cpus)), MaxTimeoutS: uint32(maxTimeout / time.Second),
		MinPilots: k.Min, MaxPilots: *k.Max, Projects: k.Projects}
}

// Invalid returns the error for a setting.
func Invalid(field, remedy, format string, args ...any) *config.FieldError {
	return &config.FieldError{Field: field, Problem: fmt.Sprintf(format, args...), Remedy: remedy}
}

package runnerd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/sandbox"
)

// nearest is dir or, before the daemon made it, what it will be made in.
func nearest(dir string) string {
	for dir != "" && dir != "/" {
		if _, err := os.Stat(dir); err == nil {
			return dir
		}
		dir = filepath.Dir(dir)
	}
	return dir
}

// Doctor probes the configured backends, without a daemon.
func Doctor(ctx context.Context, cfg Config) (Diagnosis, error) {
	return diagnose(ctx, cfg, cfg.Sandbox.Backends)
}

// DoctorAll is Doctor, and also probes the backends that are not configured.
func DoctorAll(ctx context.Context, cfg Config) (Diagnosis, error) {
	backends := slices.Clone(cfg.Sandbox.Backends)
	for _, backend := range []string{sandbox.Bubblewrap, sandbox.Containerd} {
		if !cfg.Sandbox.uses(backend) {
			backends = append(backends, backend)
		}
	}
	return diagnose(ctx, cfg, backends)
}

func diagnose(ctx context.Context, cfg Config, backends []string) (Diagnosis, error) {
	d := Diagnosis{Warnings: cfg.warnings()}
	if _, err := cfg.accounts(ctx); err != nil {
		d.Warnings = append(d.Warnings, "the daemon would not start: "+err.Error())
	}
	if len(backends) == 0 {
		backends = defaultSandbox().Backends
	}
	shim, err := findShim(cfg.Sandbox.Shim)
	if err != nil {
		return d, err
	}
	cfg.Sandbox.ReadOnly = cfg.Sandbox.readOnly()
	if err := cfg.Sandbox.findReadOnly(); err != nil {
		return d, err
	}
	dir, err := os.MkdirTemp("", "skerry-doctor-")
	if err != nil {
		return d, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	selected := sandbox.Report{Tier: sandbox.TierNone}
	for i, backend := range backends {
		report, err := cfg.probe(ctx, cfg.sandboxConfig(sandbox.Config{Shim: shim, StateDir: dir}, backend))
		unneeded := d.Selected != "" || !cfg.Sandbox.uses(backend)
		if unneeded && errors.Is(err, hostprobe.ErrInconclusive) {
			unknown := sandbox.Guarantee{Name: backend, Why: err.Error(), Remedy: "check that it responds, then try again"}
			report = sandbox.Report{Backend: backend, Tier: sandbox.TierNone, Guarantees: []sandbox.Guarantee{unknown}}
		} else if err != nil {
			return d, fmt.Errorf("probe %s: %w", backend, err)
		}
		if i == 0 {
			d.Report = report
		} else {
			d.Others = append(d.Others, report)
		}
		if d.Selected == "" && cfg.Sandbox.uses(backend) && report.Tier != sandbox.TierNone && report.Tier.AtLeast(cfg.Sandbox.requiredTier()) {
			d.Selected, selected = backend, report
			d.Warnings = append(d.Warnings, cfg.Network.fallbackWarnings(report)...)
		}
	}
	if !cfg.StorageOnly {
		d.Instances = diagnoseInstances(ctx, cfg, shim, d.Selected)
	}
	return d.withShortcomings(selected), nil
}

// probe adds a launch with the configured mounts and limits to the host's report.
func (c Config) probe(ctx context.Context, config sandbox.Config) (sandbox.Report, error) {
	host, err := sandbox.Open(ctx, config)
	if err != nil {
		return sandbox.Report{}, err
	}
	report := host.Report()
	if report.Tier != sandbox.TierNone {
		if err := c.tryLaunch(ctx, host); err != nil {
			report.Tier = sandbox.TierNone
			report.Guarantees = append(report.Guarantees, sandbox.Guarantee{Name: "configured-launch", Why: err.Error(),
				Remedy: "correct limits or sandbox.read_only; a sandbox without them starts"})
		}
	}
	return report, host.Close()
}

// Diagnosis is the report of the backend that is tried first, and of the others.
type Diagnosis struct {
	sandbox.Report
	Others []sandbox.Report `json:"others,omitempty"`
	// Selected is the first configured backend that works and meets sandbox.require_tier, if any.
	Selected string `json:"selected,omitempty"`
	// Instances is nil for a storage runner.
	Instances *InstanceDiagnosis `json:"instances,omitempty"`
	// Kernel is the release of Linux. Shortcomings has what users cannot do with the Selected backend.
	Kernel       string        `json:"kernel,omitempty"`
	Shortcomings []Shortcoming `json:"shortcomings,omitempty"`
	// Warnings describe doubtful settings.
	Warnings []string `json:"warnings,omitempty"`
}

// String is all reports as the doctor prints them.
func (d Diagnosis) String() string {
	var b strings.Builder
	b.WriteString(d.Report.String() + d.Instances.String())
	if d.Kernel != "" {
		b.WriteString("kernel: Linux " + d.Kernel + "\n")
	}
	for _, s := range d.Shortcomings {
		b.WriteString(s.String())
	}
	for _, r := range d.Others {
		b.WriteString("\n" + r.String())
	}
	for _, w := range d.Warnings {
		b.WriteString("WARNING " + w + "\n")
	}
	return b.String()
}

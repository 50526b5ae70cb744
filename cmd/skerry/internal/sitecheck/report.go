package sitecheck

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/telemetry/redact"
	"skerry.internal/proto/problem"
)

// Status is how a check ended.
type Status string

// Skipped means that the site does not offer the feature. NotRun means that something prevented the check.
const (
	Passed  Status = "passed"
	Failed  Status = "failed"
	Skipped Status = "skipped"
	NotRun  Status = "not run"
)

// Result is that of one check.
type Result struct {
	Check   string  `json:"check"`
	Status  Status  `json:"status"`
	Detail  string  `json:"detail,omitempty"`
	Remedy  string  `json:"remedy,omitempty"`
	Seconds float64 `json:"seconds"`
}

// TargetReport has the results of a runner or a pool.
type TargetReport struct {
	// Kind is "runner" or "pool".
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Similar counts the runners of the same kind, which were not checked.
	Similar int `json:"similar,omitempty"`
	// Host summarizes the runner or pilot, and Doctor is its report.
	Host    string   `json:"host,omitempty"`
	Doctor  string   `json:"doctor,omitempty"`
	Results []Result `json:"results"`
}

// Report is the outcome of Run.
type Report struct {
	// Status is Passed if some check passed, and all others did or were skipped.
	Status  Status         `json:"status"`
	Version string         `json:"version"`
	Seconds float64        `json:"seconds"`
	Targets []TargetReport `json:"targets"`
	Cleanup Result         `json:"cleanup"`

	// names identify the site.
	names []string
}

// Count returns how many of the targets' checks have a status.
func (r *Report) Count(status Status) (n int) {
	for _, t := range r.Targets {
		for _, result := range t.Results {
			if result.Status == status {
				n++
			}
		}
	}
	return n
}

func (r *Report) conclusion() Status {
	switch {
	case r.Count(Failed) > 0 || r.Cleanup.Status != Passed:
		return Failed
	case r.Count(NotRun) > 0 || r.Count(Passed) == 0:
		return NotRun
	}
	return Passed
}

// commonNames identify nobody, and are words of the messages.
var commonNames = []string{"cpu", "gpu", "npu", "default", "local", "storage", "store"}

// Redacted returns a copy without the cluster's names, those given, addresses and credentials.
func (r *Report) Redacted(names ...string) *Report {
	hide := redact.ForProcess()
	for _, name := range slices.Concat(r.names, names) {
		if !slices.Contains(commonNames, name) {
			hide.Name(name)
		}
	}
	clean := func(result *Result) {
		result.Detail, result.Remedy = hide.Text(result.Detail), hide.Text(result.Remedy)
	}
	out := *r
	out.Targets = slices.Clone(r.Targets)
	for i := range out.Targets {
		t := &out.Targets[i]
		t.Name, t.Host, t.Doctor, t.Results = fmt.Sprint(t.Kind, "-", i+1), hide.Text(t.Host), hide.Text(t.Doctor), slices.Clone(t.Results)
		for j := range t.Results {
			clean(&t.Results[j])
		}
	}
	clean(&out.Cleanup)
	return &out
}

// finding is an error that decides a check's status. Without a remedy, the check's own applies.
type finding struct {
	status         Status
	detail, remedy string
}

// Error implements error.
func (f *finding) Error() string { return f.detail }

func (s Status) because(remedy, format string, args ...any) error {
	return &finding{s, fmt.Sprintf(format, args...), remedy}
}

// findingOf takes an error for a failure, unless it says that the cluster is busy or is being changed.
func findingOf(err error) *finding {
	if f, ok := errors.AsType[*finding](err); ok {
		return f
	}
	p := problem.Of(err)
	f := &finding{status: Failed, detail: display.Message(err)}
	if detail, ok := strings.CutSuffix(f.detail, "; "+p.GetRemedy()); ok {
		f.detail, f.remedy = detail, strings.TrimPrefix(display.WithCommands(err), detail+"; ")
	}
	switch p.GetReason() {
	case problem.QuotaExceeded, problem.RunnerDraining, problem.RunnerCordoned, problem.AllocationEnded, problem.PermissionDenied:
		f.status = NotRun
	}
	return f
}

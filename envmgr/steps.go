package envmgr

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/format/decodelimit"
)

// steps runs all steps of a change and takes over what they tell.
func (s *Service) steps(ctx context.Context, rev, parent *Revision, steps []Step) error {
	var fetched []Package
	if ship := rev.Change.Ship; ship != nil {
		fetched = ship.Packages
	}
	if rev.Tools == nil {
		rev.Tools = map[string]string{}
	}
	var packages []Package
	var platform Platform
	if parent != nil {
		packages, platform = parent.Packages, parent.Platform
	}
	for _, step := range steps {
		if step.layer == "cran" { // conda's compilers need the activation variables
			step.Env = activated(step.Env, rev.Variables)
		}
		result, err := s.step(ctx, rev, step)
		if err != nil {
			return withOtherSystem(err, rev.Change)
		}
		for name, version := range result.Tools {
			rev.Tools[name] = version
		}
		fetched = append(fetched, result.Fetched...)
		packages = listedBy(step.layer, result.Packages, packages)
		if result.Variables != nil && !step.WritesPrefix {
			if err := rev.setVariables(result.Variables); err != nil {
				return err
			}
		}
		if result.Platform != nil {
			platform = *result.Platform
		}
	}
	rev.Packages, rev.Platform = traced(packages, fetched, parent), platform
	rev.settleSpecs(fetched)
	rev.settleBioconductor(parent)
	return nil
}

// withOtherSystem puts the likely cause first, if the packages of another system's export were not installed.
func withOtherSystem(err error, c Change) error {
	if f, ok := errors.AsType[*failure](err); ok && f.Reason == StepFailed && c.OtherSystem != "" {
		f.Remedy = c.OtherSystem + "; otherwise, " + f.Remedy
	}
	return err
}

// sourceInheritor is a Manager whose changes also need the sources of earlier ones.
type sourceInheritor interface {
	InheritSources(ctx context.Context, c Change, parent Revision) (Sources, error)
}

// inherit sets the specs, channels and variables of a revision before it is planned.
func (s *Service) inherit(ctx context.Context, env Environment, rev, parent *Revision) error {
	if err := s.setSpecs(ctx, env, rev, parent); err != nil {
		return err
	}
	if ship := rev.Change.Ship; ship != nil {
		rev.Channels = ship.Channels
		return rev.setVariables(ship.Variables)
	}
	if parent == nil {
		rev.Channels = rev.Change.Sources.Channels
		return nil
	}
	rev.Channels, rev.Variables = parent.Channels, parent.Variables
	m, err := s.named(rev.Manager)
	if inheritor, ok := m.(sourceInheritor); ok && len(rev.Change.Sources.Channels) > 0 {
		rev.Change.Sources, err = inheritor.InheritSources(ctx, rev.Change, *parent)
		rev.Channels = rev.Change.Sources.Channels
	}
	return err
}

// step runs one step and reads what it left.
func (s *Service) step(ctx context.Context, rev *Revision, step Step) (StepResult, error) {
	var result StepResult
	out, err := s.runner.Run(ctx, *rev, step, func(execution string) {
		if !slices.ContainsFunc(rev.Steps, func(r StepRecord) bool { return r.Execution == execution }) {
			rev.Steps = append(rev.Steps, StepRecord{Name: step.Name, Execution: execution, Argv: step.Argv})
			if err := s.records.Save(context.WithoutCancel(ctx), nil, rev); err != nil {
				s.log.Warn("step of a change not recorded", "revision", rev.ID, "execution", execution, "err", err)
			}
		}
	})
	if err != nil {
		return result, err
	}
	s.cfg.Step(step.Name + " ran")
	switch {
	case out.Cancelled:
		return result, &failure{Cancelled, Failure{Step: step.Name, Reason: WasCancelled, Detail: "cancelled during " + step.Name}}
	case out.Lost:
		return result, fail(step.Name, Lost, "repeat the call", "the outcome of %s is unknown: %s", step.Name, out.Detail)
	}
	if out.Result != nil {
		if over := resultLimits.JSON(out.Result); over != nil {
			return result, fail(step.Name, StepFailed, logRemedy(out), "the result of %s %v", step.Name, over)
		}
		d := json.NewDecoder(bytes.NewReader(out.Result))
		if err := d.Decode(&result); err != nil {
			return result, fail(step.Name, StepFailed, logRemedy(out), "%s left no result that can be read: %s", step.Name, shown(err.Error(), maxText))
		}
		if !result.sane() {
			return StepResult{}, fail(step.Name, StepFailed, logRemedy(out), "the result of %s is not as it should be: something of the packages wrote it", step.Name)
		}
	}
	switch {
	case len(result.Problems) > 0:
		return result, problems(step, result, out)
	case !out.Completed || out.Result == nil:
		return result, fail(step.Name, StepFailed, logRemedy(out), "%s %s%s", step.Name, out.Detail, lastLines(out.Tail))
	}
	return result, nil
}

// resultLimits fits MaxLockPackages packages, each listed as installed and as fetched.
var resultLimits = decodelimit.Limits{Depth: 100, Items: 25 * MaxLockPackages}

func logRemedy(out Outcome) string {
	return strings.TrimSuffix("see skerry exec logs "+out.Execution+"; "+out.Note, "; ")
}

// maxTold bounds the problems that a failure tells, and the output with it.
const (
	maxTold = 20
	maxTail = 2000
)

func problems(step Step, result StepResult, out Outcome) error {
	reason := StepFailed
	if !step.WritesPrefix {
		reason = CheckFailed
	}
	var told []string
	if !out.Completed { // a limit may have ended the tool, which can't say so
		told = append(told, out.Detail)
	}
	remedy := ""
	for _, p := range result.Problems[:min(len(result.Problems), maxTold)] {
		text := shown(p.Detail, 2*maxText)
		if p.Package != "" {
			text = shown(p.Package, maxText) + ": " + text
		}
		told = append(told, text)
		if remedy == "" {
			remedy = shown(p.Remedy, maxText)
		}
	}
	if more := len(result.Problems) - maxTold; more > 0 {
		told = append(told, fmt.Sprintf("and %d more", more))
	}
	if remedy == "" {
		remedy = logRemedy(out)
	} else if out.Note != "" {
		remedy += "; " + out.Note
	}
	return fail(step.Name, reason, remedy, "%s", strings.Join(told, "; "))
}

func lastLines(tail string) string {
	tail = strings.TrimSpace(shown(tail, len(tail)))
	if tail == "" {
		return ""
	}
	if over := len(tail) - maxTail; over > 0 {
		tail = "..." + strings.ToValidUTF8(tail[over:], "")
	}
	return ": " + tail
}

// traced adds to each package where it came from: from what was fetched now,
// else from the parent, if that had the very same.
func traced(packages, fetched []Package, parent *Revision) []Package {
	type key struct{ manager, name, version, build string }
	known := map[key]Package{}
	note := func(list []Package) {
		for _, p := range list {
			known[key{p.Manager, p.Name, p.Version, p.Build}] = p
		}
	}
	if parent != nil {
		note(parent.Packages)
	}
	note(fetched)
	for i, p := range packages {
		k, ok := known[key{p.Manager, p.Name, p.Version, p.Build}]
		if !ok {
			continue
		}
		p.Requested = p.Requested || k.Requested
		if p.URL == "" && p.SHA256 == "" {
			p.Source, p.URL, p.SHA256, p.Project = k.Source, k.URL, k.SHA256, k.Project
		}
		packages[i] = p
	}
	slices.SortFunc(packages, func(a, b Package) int { return compareText(a.Manager, b.Manager, a.Name, b.Name) })
	return packages
}

// Package chain has the rules for rerunning a recipe from its sources: the order of the work, and
// which original files that reuses. It also words a chain and its results for the front ends.
// Those texts may contain any text of a user.
package chain

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Values of ChainStep.kind.
const (
	Command = "command"
	Source  = "source"
	Delete  = "delete"
	Clear   = "clear"
	Unknown = "unknown"
)

// Values of StepResult.kind.
const (
	Differs = "differs"
	Skipped = "skipped"
	Reused  = "reused"
)

// Action is one piece of a rerun's work.
type Action struct {
	Step *skerryv1.ChainStep
	// Change has the files to copy from the original. If it is nil, the step's command runs.
	Change *skerryv1.ChainStep
	// Skipped is set if the caller left the step out.
	Skipped bool
}

// Plan lists the work for a chain. Commands run one at a time, in the order of their starts.
// A step that does not run gets its original files. If it overlapped later steps, each of those
// gets the files as they were when it started, and the rest follows after the last of them.
func Plan(c *skerryv1.Chain, skip []uint32) (actions []Action) {
	// open has the steps that do not run and have not ended, each with the snapshot that it has reached.
	type progress struct {
		step    *skerryv1.ChainStep
		reached string
	}
	var open []*progress
	advance := func(p *progress, to string) {
		if p.reached != to {
			change := &skerryv1.ChainStep{Before: p.reached, After: to, Concurrent: p.step.GetConcurrent(), OnlyPath: p.step.GetOnlyPath()}
			actions = append(actions, Action{Step: p.step, Change: change, Skipped: slices.Contains(skip, p.step.GetNumber())})
		}
		p.reached = to
	}
	for _, step := range c.GetSteps() {
		for _, p := range open {
			advance(p, step.GetBefore())
		}
		if Runs(step, skip) {
			actions = append(actions, Action{Step: step})
		} else {
			open = append(open, &progress{step, step.GetBefore()})
		}
		ended := func(p *progress) bool { return p.step.GetLastOverlapping() <= step.GetNumber() }
		for _, p := range slices.Backward(open) { // a short step first, so that a long one is not credited with its files
			if ended(p) {
				advance(p, p.step.GetAfter())
			}
		}
		open = slices.DeleteFunc(open, ended)
	}
	return actions
}

// Runs reports whether a rerun starts the step's command.
func Runs(step *skerryv1.ChainStep, skip []uint32) bool {
	return step.GetKind() == Command && step.GetUnrepeatable() == "" && !slices.Contains(skip, step.GetNumber())
}

// Reuse says which computed files a change has taken from the original, or returns nil. earlier
// are the results so far. Until a step differs, the fork is like the original, so a source hides nothing.
func (a Action) Reuse(done *skerryv1.ReplayChangeResponse, earlier []*skerryv1.StepResult) *skerryv1.StepResult {
	r := &skerryv1.StepResult{Step: a.Step.GetNumber(), Kind: Reused, Files: done.GetWritten(), Reason: a.Step.GetUnrepeatable()}
	diverged := slices.ContainsFunc(earlier, func(r *skerryv1.StepResult) bool { return r.GetKind() == Differs })
	switch {
	case a.Step.GetKind() == Command || a.Step.GetKind() == Unknown:
	case a.Step.GetKind() != Source || !diverged:
		return nil
	case done.GetHidden().GetTotal() > 0:
		r.Files, r.Reason = done.GetHidden(), "it changed files that already differed, and its version may be based on the original's"
	default:
		r.Files, r.Reason = a.Step.GetReturned(), "it brought back bytes that an earlier command had made"
	}
	if a.Skipped {
		r.Kind, r.Reason = Skipped, ""
	}
	if r.GetFiles().GetTotal() == 0 {
		return nil
	}
	return r
}

// First returns the first result of a kind, or nil.
func First(results []*skerryv1.StepResult, kind string) *skerryv1.StepResult {
	if i := slices.IndexFunc(results, func(r *skerryv1.StepResult) bool { return r.GetKind() == kind }); i >= 0 {
		return results[i]
	}
	return nil
}

// Sources lists the files that came from outside. A file that several steps wrote may be counted twice if it is not named.
func Sources(c *skerryv1.Chain) *skerryv1.FileList {
	out, seen := &skerryv1.FileList{}, map[string]bool{}
	for _, step := range c.GetSteps() {
		if step.GetKind() != Source {
			continue
		}
		out.Total += step.GetFiles().GetTotal()
		for _, path := range step.GetFiles().GetPaths() {
			if seen[path] {
				out.Total--
			} else {
				seen[path], out.Paths = true, append(out.Paths, path)
			}
		}
	}
	return out
}

package recipes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"skerry.internal/internal/api/chain"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// describeChain completes the description of a rerun from the sources.
func (r *Reruns) describeChain(ctx context.Context, want *raftlogv1.Rerun, p *skerryv1.RerunProgress, out *skerryv1.Rerun) error {
	out.StepResults = slices.SortedStableFunc(slices.Values(p.GetResults()), func(a, b *skerryv1.StepResult) int { return int(a.GetStep()) - int(b.GetStep()) })
	first := chain.First(out.GetStepResults(), chain.Differs)
	out.FromSources, out.FirstDifferingStep = true, first.GetStep()
	var unreadable error
	if out.Execution, unreadable = r.execution(ctx, out.GetId(), nil, time.Now()); out.Execution != nil {
		out.Runner = out.GetExecution().GetRunner()
	}
	if !p.GetEnded() {
		out.Detail = fmt.Sprintf("step %d of %d", p.GetStep(), p.GetSteps())
		switch e := out.GetExecution(); {
		case unreadable != nil:
			out.Detail += " waits: " + unreadable.Error()
		case e != nil && !skerryv1.Terminal(e.GetState()):
			out.Detail += ": " + progressText(e)
		}
		return nil
	}
	out.Outcome, out.Detail = p.GetOutcome(), p.GetDetail()
	if out.GetOutcome() == "" {
		if err := r.compareResult(ctx, want, p.GetSnapshot(), out); err != nil {
			return err
		}
		out.Outcome, out.Detail = judgeChain(want, out)
	}
	switch {
	case first == nil:
	case out.GetOutcome() == skerryv1.RerunSame:
		out.Detail += "; the steps that differ did not change the result"
	default:
		out.Detail += fmt.Sprintf("; the first step whose output differs is step %d (%s)", first.GetStep(), first.GetTitle())
		out.StepDifferences = r.stepDifferences(ctx, out.GetId(), p, first)
	}
	return nil
}

// judgeChain gives the outcome of a rerun whose steps all ended like the original's. Equal bytes
// prove nothing if they may come from files that the caller did not choose to reuse.
func judgeChain(want *raftlogv1.Rerun, out *skerryv1.Rerun) (outcome, detail string) {
	outcome, detail = judgeResult(want, out.GetDigest())
	switch reused := chain.First(out.GetStepResults(), chain.Reused); {
	case outcome == skerryv1.RerunMissing:
		detail = "the steps did not write the file"
	case outcome == skerryv1.RerunSame && reused != nil:
		return skerryv1.RerunInconclusive, fmt.Sprintf("the bytes are equal, but step %d reused the original's files; to accept such a step, skip it", reused.GetStep())
	}
	return outcome, detail
}

// stepDifferences returns nothing if the recipe or the fork's history is gone. The result still names the files.
func (r *Reruns) stepDifferences(ctx context.Context, id string, p *skerryv1.RerunProgress, result *skerryv1.StepResult) []*skerryv1.Difference {
	recipe := r.store.Read().ArtifactVersion(p.GetRecipe())
	if recipe == nil {
		return nil
	}
	c, err := r.recipes.Chain(ctx, recipe)
	if err != nil || int(result.GetStep()) > len(c.GetSteps()) {
		return nil
	}
	req := compareStep(c.GetSteps()[result.GetStep()-1], result.GetBefore())
	req.Describe = true
	res, _ := r.compare(ctx, id, recipe, result.GetAfter(), req)
	return res.GetDifferences()
}

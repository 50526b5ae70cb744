package recipes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// maxDetailed limits the results of each kind that keep their title and file names.
	maxDetailed = 10
	maxTitle    = 100
	maxNamed    = 10
)

// chainRun is a leader's work on one rerun from the sources.
type chainRun struct {
	*Reruns
	id       string
	progress *skerryv1.RerunProgress
	// env has the caller's variables. A later leader does not know them.
	env    map[string]string
	recipe *raftlogv1.ArtifactVersion
	chain  *skerryv1.Chain
}

// progressOf returns nil for the fork of a plain rerun.
func progressOf(child *raftlogv1.Agent) *skerryv1.RerunProgress {
	return decodeProgress(child.GetRerun().GetProgress())
}

func decodeProgress(encoded []byte) *skerryv1.RerunProgress {
	p := &skerryv1.RerunProgress{}
	if len(encoded) == 0 || proto.Unmarshal(encoded, p) != nil {
		return nil
	}
	return p
}

// runChain continues a rerun from its stored progress, until it has ended or its fork is deleted.
func (r *Reruns) runChain(ctx context.Context, id string, env map[string]string) {
	c := &chainRun{Reruns: r, id: id, progress: progressOf(r.store.Read().Agent(id)), env: env}
	if c.progress == nil {
		return
	}
	c.load(ctx)
	plan := chain.Plan(c.chain, c.progress.GetRequest().GetSkip())
	for !c.progress.GetEnded() && int(c.progress.GetDone()) < len(plan) {
		c.perform(ctx, plan)
		if !c.save(ctx) {
			return
		}
	}
	c.progress.Ended = true
	c.save(ctx)
}

func (c *chainRun) load(ctx context.Context) {
	if c.progress.GetHasVariables() && c.env == nil {
		c.end(skerryv1.RerunInconclusive, variablesLost+"; start another rerun")
		return
	}
	failure := c.repeat(ctx, c.id, func(ctx context.Context) (err error) {
		if c.recipe = c.store.Read().ArtifactVersion(c.progress.GetRecipe()); c.recipe == nil {
			return problem.Missing("artifact", "its recipe was released")
		}
		c.chain, err = c.recipes.Chain(ctx, c.recipe)
		return err
	})
	if failure != nil {
		c.end(skerryv1.RerunInconclusive, "its steps could not be read: "+sentence(failure))
	}
}

func (c *chainRun) end(outcome, detail string) {
	c.progress.Ended, c.progress.Outcome, c.progress.Detail = true, outcome, input.Clip(detail, input.MaxDetail)
}

func sentence(e *problem.Error) string { return strings.TrimSuffix(e.Message+"; "+e.Remedy, "; ") }

// save reports false if the fork is gone, or this coordinator no longer leads.
func (c *chainRun) save(ctx context.Context) bool {
	encoded, err := proto.Marshal(c.progress)
	for err == nil && ctx.Err() == nil && exists(c.store.Read().Agent(c.id)) {
		op := &raftlogv1.Command_AdvanceRerun{AdvanceRerun: &raftlogv1.AdvanceRerun{Agent: c.id, Progress: encoded}}
		if _, err := c.store.Apply(ctx, &raftlogv1.Command{Op: op}); err == nil {
			return true
		}
		pause.For(ctx, startRetry)
	}
	return false
}

// perform does the next action. Repeating it after a change of leader has the same result.
func (c *chainRun) perform(ctx context.Context, plan []chain.Action) {
	action, p := plan[c.progress.GetDone()], c.progress
	do := c.change
	if action.Change == nil {
		do = c.run
	}
	if failure := do(ctx, action); failure != nil {
		c.end(skerryv1.RerunInconclusive, fmt.Sprintf("%s could not be repeated: %s", nameOf(action.Step), sentence(failure)))
	}
	p.Done++
	if !p.GetEnded() && int(p.GetDone()) < len(plan) {
		p.Step = plan[p.GetDone()].Step.GetNumber()
	}
}

func nameOf(step *skerryv1.ChainStep) string {
	return fmt.Sprintf("step %d (%s)", step.GetNumber(), chain.Title(step, maxTitle))
}

// change copies files of the original into the fork.
func (c *chainRun) change(ctx context.Context, action chain.Action) *problem.Error {
	req := &skerryv1.ReplayChangeRequest{Step: action.Change, OmitSensitive: c.progress.GetOmitSensitive(), ChainStarted: c.chain.GetSteps()[0].GetStarted()}
	return c.repeat(ctx, c.id, func(ctx context.Context) error {
		done, err := c.replayChange(ctx, c.id, c.recipe, c.progress.GetSnapshot(), req)
		if err == nil {
			c.progress.Snapshot = input.Clip(done.GetSnapshot(), input.MaxDigest)
			c.note(action.Step, action.Reuse(done, c.progress.GetResults()))
		}
		return err
	})
}

// run runs a step's command, and compares its output.
func (c *chainRun) run(ctx context.Context, action chain.Action) *problem.Error {
	step, before := action.Step, c.progress.GetSnapshot()
	ask := proto.CloneOf(c.progress.GetRequest())
	ask.Env = c.env
	e, failure := c.execute(ctx, stepRequest(c.chain, step, ask))
	if failure != nil {
		return failure
	}
	if outcome, detail := judgeEnding(step.GetRun().GetVerdict().GetExitCode(), e); outcome != "" {
		c.end(outcome, nameOf(step)+": "+detail)
		return nil
	}
	c.progress.Snapshot = e.GetSnapshot().GetDigest()
	return c.repeat(ctx, c.id, func(ctx context.Context) error {
		compared, err := c.compare(ctx, c.id, c.recipe, c.progress.GetSnapshot(), compareStep(step, before))
		if compared.GetDiffering().GetTotal() > 0 {
			c.note(step, &skerryv1.StepResult{Step: step.GetNumber(), Kind: chain.Differs, Files: compared.GetDiffering(), Before: before, After: c.progress.GetSnapshot()})
		}
		return err
	})
}

func compareStep(step *skerryv1.ChainStep, before string) *skerryv1.CompareRerunRequest {
	return &skerryv1.CompareRerunRequest{Step: &skerryv1.ChainStep{Before: step.GetBefore(), After: step.GetAfter(), Concurrent: step.GetConcurrent()}, Before: before}
}

// execute submits a command, and waits for its end.
func (c *chainRun) execute(ctx context.Context, command *skerryv1.HeldRequest) (e *skerryv1.Execution, failure *problem.Error) {
	failure = c.repeat(ctx, c.id, func(ctx context.Context) error { return c.checkStart(ctx, c.id, command) })
	if failure != nil {
		return nil, failure
	}
	execution, failure := c.submit(ctx, c.id, command)
	for failure == nil && !skerryv1.Terminal(e.GetState()) {
		failure = c.repeat(ctx, c.id, func(ctx context.Context) error {
			ctx, done, err := c.asChild(ctx, c.id, false)
			if err == nil {
				defer done()
				e, err = c.executions.Executions.Read(ctx, execution, input.MaxWaitMS)
			}
			return err
		})
	}
	return e, failure
}

// note adds a result, which may be nil, to the progress. That is stored in Raft, so later results only have numbers.
func (c *chainRun) note(step *skerryv1.ChainStep, result *skerryv1.StepResult) {
	if result == nil {
		return
	}
	results, named := c.progress.GetResults(), result.GetFiles().GetPaths()
	at := slices.IndexFunc(results, func(r *skerryv1.StepResult) bool { return r.GetStep() == step.GetNumber() })
	if at < 0 {
		kept := &skerryv1.StepResult{Step: result.GetStep(), Kind: result.GetKind(), Files: &skerryv1.FileList{}}
		sameKind := slices.DeleteFunc(slices.Clone(results), func(r *skerryv1.StepResult) bool { return r.GetKind() != result.GetKind() })
		if len(sameKind) < maxDetailed {
			kept.Title, kept.Reason, kept.Before, kept.After = chain.Title(step, maxTitle), input.Clip(result.GetReason(), maxList), result.GetBefore(), result.GetAfter()
		}
		at, c.progress.Results = len(results), append(results, kept)
	}
	kept := c.progress.GetResults()[at]
	kept.Files.Total += result.GetFiles().GetTotal()
	for _, path := range named {
		if slices.Contains(kept.GetFiles().GetPaths(), path) { // a concurrent step's files come in parts
			kept.Files.Total--
		} else if kept.GetTitle() != "" && len(kept.GetFiles().GetPaths()) < maxNamed {
			kept.Files.Paths = append(kept.Files.Paths, input.Clip(path, input.MaxDetail))
		}
	}
}

package recipes

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/files/artifact"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/chain"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// checkedKey is the entry of a stored rerun's unfixed details that has Rerun.checked.
const checkedKey = "checked"

// scope is what a rerun will run, and what it compares the result with.
type scope struct {
	rerun *raftlogv1.Rerun
	// commands are the recipes of the commands, in order.
	commands []*skerryv1.Recipe
}

func (s Service) oneStep(r *artifact.Recipe, ask *skerryv1.RerunArtifactRequest) (_ scope, err error) {
	if len(ask.GetSkip()) > 0 {
		return scope{}, problem.Invalid("skip", "rerun from the sources, or omit it", "a plain rerun has only one step")
	}
	rerun := &raftlogv1.Rerun{VersionId: r.Version.GetId(), Path: r.Document.GetPath(), Digest: r.Version.GetDigest(), Unfixed: unfixedOf(r.Document, ask, r.Own)}
	if v := r.Document.GetVerdict(); v != nil {
		rerun.ExitCode = v.ExitCode
	}
	rerun.Unfixed[checkedKey] = "one step"
	if r.Version.GetPreview() == skerryv1.PreviewDirectory {
		rerun.Unfixed[checkedKey] += ", and only the directory's files that it writes"
	}
	switch computed := r.Document.GetComputedInputs(); {
	case computed == nil:
		rerun.Unfixed[checkedKey] += "; earlier commands may have made its input files"
	case computed.GetTotal() > 0:
		rerun.Unfixed[checkedKey] += "; it reused input files that earlier commands made: " + input.Clip(chain.Files(computed, maxNamed), 2*input.MaxDetail)
	}
	if s.Reruns.store.Read().StoresRerunStarts() {
		rerun.Start, err = encodeStart(r.Record.GetId(), ask)
	}
	return scope{rerun, []*skerryv1.Recipe{r.Document}}, err
}

func (s Service) allSteps(ctx context.Context, r *artifact.Recipe, ask *skerryv1.RerunArtifactRequest) (scope, error) {
	if !s.Reruns.store.Read().RerunsChains() {
		return scope{}, noChain("some coordinators are too old", "upgrade all coordinators")
	}
	c, err := s.chainOf(ctx, r)
	if err == nil {
		err = checkSkip(c, ask.GetSkip())
	}
	if err != nil {
		return scope{}, err
	}
	skip := slices.Compact(slices.Sorted(slices.Values(ask.GetSkip())))
	progress, err := proto.Marshal(&skerryv1.RerunProgress{Recipe: r.Record.GetId(), Steps: uint32(len(c.GetSteps())), Step: 1, HasVariables: len(ask.GetEnv()) > 0, OmitSensitive: !r.Own,
		Request: &skerryv1.RerunArtifactRequest{Network: ask.GetNetwork(), WritableVolumes: ask.GetWritableVolumes(), Skip: skip}})
	out := scope{rerun: &raftlogv1.Rerun{VersionId: r.Version.GetId(), Path: c.GetPath(), Digest: r.Version.GetDigest(), Progress: progress}}
	steps := slices.DeleteFunc(slices.Clone(c.GetSteps()), func(step *skerryv1.ChainStep) bool { return !chain.Runs(step, skip) })
	for _, step := range steps {
		out.commands = append(out.commands, step.GetRun())
	}
	out.rerun.Unfixed = unfixedOfSteps(c, steps, ask, r.Own)
	out.rerun.Unfixed[checkedKey] = fmt.Sprintf("from the sources; steps: %d, commands run: %d", len(c.GetSteps()), len(steps))
	if sources := chain.Sources(c); sources.GetTotal() > 0 {
		out.rerun.Unfixed[checkedKey] += "; taken as given: " + input.Clip(chain.Files(sources, 2*maxNamed), 2*input.MaxDetail)
	}
	return out, err
}

// chainOf returns a recipe's chain, or an error that says why the caller gets none.
func (s Service) chainOf(ctx context.Context, r *artifact.Recipe) (*skerryv1.Chain, error) {
	switch why := r.Document.GetNoChain(); {
	case r.Document.GetSteps() == 0:
		if why == "" {
			why = "an older runner made the recipe"
		}
		return nil, noChain(why, "").Suggest("release the recipe (%s) and declare the file again", action.ReleaseRecipe)
	case !r.Own && !r.Status.GetChainShared():
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "ask that agent to share the recipe with its chain", "the chain is private to agent %q", r.Version.GetAgent())
	}
	return s.Chain(ctx, r.Record)
}

func noChain(why, remedy string) *problem.Error {
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRecipe, remedy, "the recipe has no chain from its sources: %s", why)
	e.Field = "fromSources"
	return e
}

func checkSkip(c *skerryv1.Chain, skip []uint32) error {
	last := uint32(len(c.GetSteps()))
	for _, number := range skip {
		switch {
		case number == 0 || number > last:
			return problem.Invalid("skip", "use the numbers that the recipe shows", "there is no step %d; the chain has %d", number, last)
		case number == last, c.GetSteps()[number-1].GetKind() == chain.Clear:
			return problem.Invalid("skip", "leave out only earlier steps", "without step %d, the result itself would be reused", number)
		}
	}
	return nil
}

// askFor limits the caller's variables for one step. Each goes to the steps that had it, or to all if none had.
func askFor(c *skerryv1.Chain, step *skerryv1.ChainStep, ask *skerryv1.RerunArtifactRequest) *skerryv1.RerunArtifactRequest {
	out := proto.CloneOf(ask)
	maps.DeleteFunc(out.GetEnv(), func(name, _ string) bool {
		had := func(s *skerryv1.ChainStep) bool { return slices.Contains(s.GetRun().GetCommand().GetEnvNames(), name) }
		return !had(step) && slices.ContainsFunc(c.GetSteps(), had)
	})
	return out
}

// stepRequest returns the request that repeats a step's command.
func stepRequest(c *skerryv1.Chain, step *skerryv1.ChainStep, ask *skerryv1.RerunArtifactRequest) *skerryv1.HeldRequest {
	run := proto.CloneOf(step.GetRun())
	if use := run.GetEnvironment(); use != nil { // the fork has one copy for each revision
		use.EnvironmentId = use.GetRevisionId()
	}
	request := requestOf(run, askFor(c, step, ask))
	optionsIn(request).IdempotencyKey = fmt.Sprint(startKey, "-", step.GetNumber())
	return request
}

func optionsIn(request *skerryv1.HeldRequest) *skerryv1.RunOptions {
	if shell := request.GetShell(); shell != nil {
		return shell.GetOptions()
	}
	return request.GetCommand().GetOptions()
}

// unfixedOfSteps joins the details of several steps. Those that do not apply to all name their steps.
func unfixedOfSteps(c *skerryv1.Chain, steps []*skerryv1.ChainStep, ask *skerryv1.RerunArtifactRequest, own bool) map[string]string {
	type item struct{ kind, detail string }
	var order []item
	numbers := map[item][]string{}
	for _, step := range steps {
		for kind, detail := range unfixedOf(step.GetRun(), askFor(c, step, ask), own) {
			key := item{kind, detail}
			if numbers[key] == nil {
				order = append(order, key)
			}
			numbers[key] = append(numbers[key], fmt.Sprint(step.GetNumber()))
		}
	}
	out := map[string]string{}
	for _, key := range order {
		if len(numbers[key]) < len(steps) {
			key.detail = fmt.Sprintf("in step %s: %s", list(numbers[key]), key.detail)
		}
		switch have := out[key.kind]; {
		case have == "":
			out[key.kind] = key.detail
		case len(have) < 3*maxList:
			out[key.kind] += "; " + key.detail
		default:
			out[key.kind] = strings.TrimSuffix(have, "; ...") + "; ..."
		}
	}
	return out
}

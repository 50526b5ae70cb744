package recipe

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/base/starter"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/treeedit"
)

const (
	// maxChainBytes limits a chain's encoded size. It leaves space for the recipe in one response.
	maxChainBytes = 1536 << 10
	// stepOverlapping limits the concurrent executions that a step names.
	stepOverlapping = 3
)

// software has the environments and images of an agent's executions, for one request.
type software struct {
	keeper Keeper
	agent  string
	// environments are by revision, and images by id. Those that are gone are zero.
	environments map[string]*envmgr.Portable
	images       map[string]cas.Digest
	// uses has the revisions that were asked for, by id.
	uses map[string]*skerryv1.EnvironmentUse
}

// recipeOf describes an execution, and finds its environment and image. It reports false if the former is gone.
func (s software) recipeOf(ctx context.Context, e *skerryv1.Execution) (c Contents, ok bool, err error) {
	c.Recipe = &skerryv1.Recipe{ExecutionId: e.GetId(), Command: e.GetCommand(), Environment: e.GetEnvironment(), Emulated: e.GetEmulated(),
		Runner: e.GetRunner(), Devices: e.GetDevices(), Verdict: e.GetVerdict(), Started: e.GetTimes().GetStarted(), Overlapping: e.GetOverlapping()}
	if c.Image, err = s.image(ctx, e.GetImageId()); err != nil {
		return c, false, err
	}
	if !c.Image.IsZero() {
		c.Recipe.ImageId = e.GetImageId()
	}
	use := e.GetEnvironment()
	if use == nil {
		return c, true, nil
	}
	s.uses[use.GetRevisionId()] = use
	c.Environment, err = s.environment(ctx, use.GetRevisionId())
	c.Recipe.EnvironmentByName = c.Environment == nil && starter.Is(use.GetName()) // a starter stays on the runner that built it
	return c, c.Environment != nil || c.Recipe.GetEnvironmentByName(), err
}

// image returns the tree of a stored image, or zero.
func (s software) image(ctx context.Context, id string) (tree cas.Digest, _ error) {
	images := s.keeper.Images
	if tree, known := s.images[id]; known || images == nil || id == "" {
		return tree, nil
	}
	if err := images.Borrower.Complete(ctx, id); err != nil {
		return tree, err
	}
	found, _, err := images.List(&skerryv1.ListStoredImagesRequest{Agent: s.agent, Image: id})
	if err == nil && len(found) > 0 {
		tree, err = cas.ParseDigest(found[0].GetTree())
	}
	s.images[id] = tree
	return tree, err
}

// environment returns an environment with only this revision, or nil if that is gone.
func (s software) environment(ctx context.Context, revision string) (*envmgr.Portable, error) {
	if p, known := s.environments[revision]; known || s.keeper.Environments == nil {
		return p, nil
	}
	// The record shows that the agent could use it, even if it belongs to its parent.
	env, rev, err := s.keeper.Environments.Revision(ctx, envmgr.Caller{Agent: s.agent, Admin: true}, revision)
	switch {
	case Expired(err):
		s.environments[revision] = nil
	case err != nil:
		return nil, err
	default:
		s.environments[revision] = OneRevision(env, rev)
	}
	return s.environments[revision], nil
}

// Expired reports whether an error of envmgr.Service.Revision means that the revision is gone.
func Expired(err error) bool {
	refusal, ok := errors.AsType[*envmgr.Error](err)
	return ok && refusal.Reason == envmgr.NotFound
}

const environmentExpired = "the environment revision of its command has expired (environments.keep_revisions), or is on another runner"

// chainOf completes the steps with their commands, and collects what those need. It returns nil if
// the commands are too long for one chain.
func (s software) chainOf(ctx context.Context, links []*link, path string, records *recordSet) (*Chain, error) {
	out := &Chain{Document: &skerryv1.Chain{Steps: number(links), Path: path}}
	size := 0
	for i, l := range links {
		if err := s.complete(ctx, out, l, records, i == len(links)-1); err != nil {
			return nil, err
		}
		size += proto.Size(l.step)
		if size > maxChainBytes {
			return nil, nil //nolint:nilnil // as the comment says
		}
	}
	return out, nil
}

// complete adds a step's command. The last step is always run, as in a plain rerun.
func (s software) complete(ctx context.Context, out *Chain, l *link, records *recordSet, last bool) error {
	step := l.step
	if l.writer == "" {
		return nil
	}
	if _, err := ids.Parse(ids.Execution, l.writer); err != nil {
		step.Kind, step.Description = chain.Unknown, "files of an instance, or of over 100 concurrent commands"
		step.Unrepeatable = "no command is recorded for them"
		return nil //nolint:nilerr // the writer is no execution
	}
	e, err := records.get(ctx, l.writer)
	if err != nil {
		return err
	}
	why, _ := whyNotRepeatable(e)
	if e == nil {
		step.Description = "execution " + l.writer
	} else {
		c, ok, err := s.recipeOf(ctx, e)
		if err != nil {
			return err
		}
		step.Run, step.Started = c.Recipe, cmp.Or(e.GetTimes().GetStarted(), step.GetStarted())
		step.Run.IdentifiedBy = byHistory
		step.Run.Overlapping = e.GetOverlapping()[:min(len(e.GetOverlapping()), stepOverlapping)]
		if ended := e.GetTimes().GetEnded(); ended != nil {
			step.DurationMs = uint64(max(0, ended.AsTime().Sub(step.GetStarted().AsTime()).Milliseconds()))
		}
		if !ok {
			why = cmp.Or(why, environmentExpired)
		}
		if !last {
			why = cmp.Or(why, whyNotAsBefore(e))
		}
		if step.GetKind() == chain.Command && cmp.Or(step.GetUnrepeatable(), why) == "" {
			out.add(c)
		}
	}
	if step.GetKind() != chain.Delete { // its command is not run
		step.Unrepeatable = cmp.Or(step.GetUnrepeatable(), why)
	}
	return nil
}

// whyNotAsBefore says why an execution would leave other files if it ran again, or returns "".
func whyNotAsBefore(e *skerryv1.Execution) string {
	switch v := e.GetVerdict(); {
	case v == nil || v.ExitCode == nil:
		return "it was stopped (" + cmp.Or(v.GetKind(), e.GetState()) + "), and that moment cannot be repeated"
	case e.GetCommand().GetStdinBytes() > 0:
		return "it read standard input, which was not recorded"
	}
	return ""
}

// withClearing adds a step before the last, which changes that step's input to cleared.
func withClearing(ctx context.Context, store *cas.Store, links []*link, cleared cas.Digest) ([]*link, error) {
	last := links[len(links)-1]
	changes, err := treeedit.Changes(ctx, store, last.before, cleared)
	l := newLink(&span{commit: last.commit, before: last.before, after: cleared, first: last.first, last: last.first}, changes)
	l.step.Kind, l.step.Description, l.step.Unrepeatable = chain.Clear, "emptying of the result, which the next step must write again", ""
	last.step.Before = cleared.String()
	return slices.Insert(links, len(links)-1, l), err
}

package recipe

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/base/starter"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/internal/imagestore"
	"skerry.internal/runnerd/workspace"
)

type records interface {
	Get(ctx context.Context, agent, id string) (*skerryv1.Execution, error)
}

// Keeper implements skerry.v1.RecipeControlService.
type Keeper struct {
	Store      *cas.Store
	Workspaces *workspace.Manager
	Executions records
	// Environments and Images are nil if the runner has none.
	Environments *envmgr.Service
	Images       *imagestore.Store
}

// KeepRecipe implements RecipeControlService.
func (k Keeper) KeepRecipe(ctx context.Context, req *connect.Request[skerryv1.KeepRecipeRequest]) (*connect.Response[skerryv1.KeepRecipeResponse], error) {
	out, err := k.keep(ctx, req.Msg)
	if none, ok := errors.AsType[*noRecipeError](err); ok {
		return connect.NewResponse(&skerryv1.KeepRecipeResponse{Missing: none.why, UnknownExecutions: none.unknown}), nil
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

func (k Keeper) keep(ctx context.Context, req *skerryv1.KeepRecipeRequest) (*skerryv1.KeepRecipeResponse, error) {
	pin, err := artifacts.Pin(req.GetRecipeId())
	if err != nil {
		return nil, err
	}
	w, err := k.Workspaces.Get(ctx, req.GetWorkspace(), req.GetAgent(), req.GetEpoch())
	if err != nil {
		return nil, err
	}
	session, err := k.Store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	defer session.End()
	c, err := k.collect(ctx, w, req)
	if err != nil {
		return nil, err
	}
	out, err := k.measure(ctx, c, req.GetBases())
	if err != nil {
		return nil, err
	}
	c.Recipe.Bytes = out.GetBytes()
	tree, err := c.put(ctx, k.Store)
	if err != nil {
		return nil, err
	}
	out.Tree = tree.String()
	return out, k.Store.Pin(ctx, pin, tree)
}

func (k Keeper) collect(ctx context.Context, w *workspace.Workspace, req *skerryv1.KeepRecipeRequest) (Contents, error) {
	change, err := written(ctx, w, req.GetPath(), req.GetDigest())
	if err != nil {
		return Contents{}, err
	}
	candidates, err := k.executions(ctx, w.Agent, authors(change.GetRevision()), req.GetExecutions())
	if err != nil {
		return Contents{}, err
	}
	e := author(candidates, change.GetRevision().GetSource(), change.GetFile().GetMtime().AsTime())
	if err := checkRepeatable(e); err != nil {
		return Contents{}, err
	}
	c := Contents{Recipe: &skerryv1.Recipe{ExecutionId: e.GetId(), Command: e.GetCommand(), Path: req.GetPath(), Environment: e.GetEnvironment(), ImageId: e.GetImageId(),
		Runner: e.GetRunner(), Devices: e.GetDevices(), Verdict: e.GetVerdict(), Started: e.GetTimes().GetStarted(), Overlapping: e.GetOverlapping()}}
	if c.Input, err = inputOf(ctx, k.Store, e.GetId(), change.GetRevision().GetSnapshot().GetCommit()); err != nil {
		return Contents{}, err
	}
	if err := checkChanged(ctx, k.Store, c.Input, req.GetPath(), req.GetDigest()); err != nil {
		return Contents{}, err
	}
	c.Recipe.InputSnapshot = c.Input.String()
	if c.Image, err = k.image(w.Agent, e.GetImageId()); err != nil {
		return Contents{}, err
	}
	if c.Image.IsZero() {
		c.Recipe.ImageId = ""
	}
	return c, k.addEnvironment(ctx, w.Agent, &c)
}

// image returns the tree of a stored image, or zero.
func (k Keeper) image(agent, id string) (cas.Digest, error) {
	if k.Images == nil || id == "" {
		return cas.Digest{}, nil
	}
	found, _, err := k.Images.List(&skerryv1.ListStoredImagesRequest{Agent: agent, Image: id})
	if err != nil || len(found) == 0 {
		return cas.Digest{}, err
	}
	return cas.ParseDigest(found[0].GetTree())
}

// executions returns the records of ids, from this runner or else from given.
func (k Keeper) executions(ctx context.Context, agent string, ids []string, given []*skerryv1.Execution) (found []*skerryv1.Execution, _ error) {
	var unknown []string
	for _, id := range ids {
		e, err := k.Executions.Get(ctx, agent, id)
		if err != nil && problem.Of(err).GetReason() != problem.NotFound {
			return nil, err
		}
		if i := slices.IndexFunc(given, func(e *skerryv1.Execution) bool { return e.GetId() == id }); i >= 0 {
			e = given[i]
		}
		if e == nil {
			unknown = append(unknown, id)
		}
		found = append(found, e)
	}
	if len(unknown) > 0 {
		return nil, &noRecipeError{why: "the record of its command is on a runner that is unreachable or gone" + runAgain, unknown: unknown}
	}
	return found, nil
}

func (k Keeper) addEnvironment(ctx context.Context, agent string, c *Contents) error {
	use := c.Recipe.GetEnvironment()
	if use == nil {
		return nil
	}
	if k.Environments != nil {
		// The record shows that the agent could use it, even if it belongs to its parent.
		env, rev, err := k.Environments.Revision(ctx, envmgr.Caller{Agent: agent, Admin: true}, use.GetRevisionId())
		if err == nil {
			env.Head, rev.Shared = rev.ID, false
			c.Environment = &envmgr.Portable{Environment: env, Revisions: []envmgr.Revision{rev}}
			return nil
		}
		if !Expired(err) {
			return err
		}
	}
	if !starter.Is(use.GetName()) { // a starter stays on the runner that built it
		return noRecipe("the environment revision of its command has expired, or is on another runner" + runAgain)
	}
	c.Recipe.EnvironmentByName = true
	return nil
}

// Expired reports whether an error of envmgr.Service.Revision means that the revision is gone.
func Expired(err error) bool {
	refusal, ok := errors.AsType[*envmgr.Error](err)
	return ok && refusal.Reason == envmgr.NotFound
}

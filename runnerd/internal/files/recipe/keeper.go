package recipe

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/base/starter"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/artifacts"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/workspace"
)

// Keeper implements skerry.v1.RecipeControlService and RerunControlService.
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
	records := &recordSet{local: k.Executions, agent: req.Msg.GetAgent(), given: req.Msg.GetExecutions()}
	out, err := k.keep(ctx, req.Msg, records)
	if none, ok := errors.AsType[*noRecipeError](err); ok {
		return connect.NewResponse(&skerryv1.KeepRecipeResponse{Missing: none.why, UnknownExecutions: records.unknown, Candidates: none.candidates}), nil
	}
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

func (k Keeper) keep(ctx context.Context, req *skerryv1.KeepRecipeRequest, records *recordSet) (*skerryv1.KeepRecipeResponse, error) {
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
	c, err := k.collect(ctx, w, req, records)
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

// author returns the execution that made the requested content, and how that is known.
func (k Keeper) author(ctx context.Context, w *workspace.Workspace, req *skerryv1.KeepRecipeRequest, records *recordSet) (candidate, string, error) {
	log, err := k.Store.Log(ctx, w.Head().Commit, 0)
	if err != nil {
		return candidate{}, "", err
	}
	s := search{store: k.Store, log: log, path: req.GetPath(), digest: req.GetDigest(), record: records.get}
	s.existed = unchangedSince(ctx, k.Store, w, req.GetPath(), req.GetDigest())
	o, err := s.trace(ctx)
	if err != nil {
		return candidate{}, "", err
	}
	return o.choose(req.GetExecutionId())
}

func (k Keeper) collect(ctx context.Context, w *workspace.Workspace, req *skerryv1.KeepRecipeRequest, records *recordSet) (Contents, error) {
	made, identifiedBy, err := k.author(ctx, w, req, records)
	if err != nil {
		return Contents{}, err
	}
	e, output := made.record, made.file.path
	if output != req.GetPath() && !req.GetAnyPath() {
		return Contents{}, noRecipe("it was moved or copied, which the coordinators are too old to follow; upgrade them and declare the file again")
	}
	c := Contents{Recipe: &skerryv1.Recipe{ExecutionId: e.GetId(), Command: e.GetCommand(), Path: output, Environment: e.GetEnvironment(), ImageId: e.GetImageId(), Emulated: e.GetEmulated(),
		Runner: e.GetRunner(), Devices: e.GetDevices(), Verdict: e.GetVerdict(), Started: e.GetTimes().GetStarted(), Overlapping: e.GetOverlapping(), IdentifiedBy: identifiedBy}}
	if c.Input, err = inputOf(ctx, k.Store, e.GetId(), made.first.Digest); err != nil {
		return Contents{}, err
	}
	if err := checkChanged(ctx, k.Store, c.Input, output, req.GetDigest()); err != nil {
		return Contents{}, err
	}
	c.Recipe.InputSnapshot = c.Input.String()
	if c.Image, err = k.image(ctx, w.Agent, e.GetImageId()); err != nil {
		return Contents{}, err
	}
	if c.Image.IsZero() {
		c.Recipe.ImageId = ""
	}
	return c, k.addEnvironment(ctx, w.Agent, &c)
}

// image returns the tree of a stored image, or zero.
func (k Keeper) image(ctx context.Context, agent, id string) (cas.Digest, error) {
	if k.Images == nil || id == "" {
		return cas.Digest{}, nil
	}
	if err := k.Images.Borrower.Complete(ctx, id); err != nil {
		return cas.Digest{}, err
	}
	found, _, err := k.Images.List(&skerryv1.ListStoredImagesRequest{Agent: agent, Image: id})
	if err != nil || len(found) == 0 {
		return cas.Digest{}, err
	}
	return cas.ParseDigest(found[0].GetTree())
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
		return noRecipe("the environment revision of its command has expired (environments.keep_revisions), or is on another runner" + runAgain)
	}
	c.Recipe.EnvironmentByName = true
	return nil
}

// Expired reports whether an error of envmgr.Service.Revision means that the revision is gone.
func Expired(err error) bool {
	refusal, ok := errors.AsType[*envmgr.Error](err)
	return ok && refusal.Reason == envmgr.NotFound
}

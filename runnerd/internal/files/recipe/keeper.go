package recipe

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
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
	// Borrow fetches a tree from another runner, and keeps it in the store until release.
	Borrow func(context.Context, cas.Digest, *skerryv1.PullSource) (route string, release func(), err error)
}

// KeepRecipe implements RecipeControlService.
func (k Keeper) KeepRecipe(ctx context.Context, req *connect.Request[skerryv1.KeepRecipeRequest]) (*connect.Response[skerryv1.KeepRecipeResponse], error) {
	records := newRecordSet(k.Executions, req.Msg.GetAgent(), req.Msg.GetExecutions())
	used := software{keeper: k, agent: req.Msg.GetAgent(), environments: map[string]*envmgr.Portable{}, images: map[string]cas.Digest{}, uses: map[string]*skerryv1.EnvironmentUse{}}
	release, err := used.borrow(ctx, req.Msg.GetRevisions())
	defer release()
	if err != nil {
		return nil, err
	}
	out, err := k.keep(ctx, req.Msg, records, used)
	if none, ok := errors.AsType[*noRecipeError](err); ok {
		out, err = &skerryv1.KeepRecipeResponse{Missing: none.why, Candidates: none.candidates}, nil
	}
	if err != nil {
		return nil, err
	}
	out.UnknownExecutions = records.unknown
	used.reportMissing(out)
	return connect.NewResponse(out), nil
}

func (k Keeper) keep(ctx context.Context, req *skerryv1.KeepRecipeRequest, records *recordSet, used software) (*skerryv1.KeepRecipeResponse, error) {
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
	s, err := k.newSearch(ctx, w, req, records)
	if err != nil {
		return nil, err
	}
	made, err := s.author(ctx, req.GetExecutionId())
	if err != nil {
		return nil, err
	}
	c, err := k.collect(ctx, s, made, req, records, used)
	if err != nil {
		return nil, err
	}
	out, err := k.measure(ctx, c, made.file, req.GetBases())
	if err != nil {
		return nil, err
	}
	tree, err := c.put(ctx, k.Store)
	if err != nil {
		return nil, err
	}
	out.Tree = tree.String()
	if made.rewriter != nil {
		out.Candidates = []*skerryv1.ResultAuthor{made.rewriter.describe()}
	}
	return out, k.Store.Pin(ctx, pin, tree)
}

func (k Keeper) newSearch(ctx context.Context, w *workspace.Workspace, req *skerryv1.KeepRecipeRequest, records *recordSet) (s search, err error) {
	s = search{store: k.Store, path: req.GetPath(), raw: req.GetPath(), digest: req.GetDigest(), directory: req.GetDirectorySnapshot() != "", record: records.get}
	if s.log, err = k.Store.Log(ctx, w.Head().Commit, 0); err != nil {
		return s, err
	}
	v, err := w.View(ctx, req.GetDirectorySnapshot())
	if err != nil {
		return s, err
	}
	// A later command may have deleted a file since it was declared.
	entry, raw, err := v.Lookup(ctx, "./"+s.path, false)
	if err == nil {
		s.raw = raw
	}
	if s.directory {
		s.digest = entry.Digest.String()
		return s, err
	}
	if committed, err := k.Store.Lookup(ctx, w.Head().Tree, s.raw); err == nil && committed.Digest.String() == s.digest {
		s.existed = w.UnchangedSince(ctx, s.raw)
	}
	return s, nil
}

// collect gathers the parts of a recipe.
func (k Keeper) collect(ctx context.Context, s search, made authorship, req *skerryv1.KeepRecipeRequest, records *recordSet, used software) (Contents, error) {
	if made.file.path != req.GetPath() && !req.GetAnyPath() {
		return Contents{}, noRecipe("it was moved or copied, which the coordinators are too old to follow; upgrade them and declare the file again")
	}
	input, err := inputOf(ctx, k.Store, made.id, made.first.Digest)
	if err != nil {
		return Contents{}, err
	}
	c, ok, err := used.recipeOf(ctx, made.record)
	if err == nil && !ok {
		err = noRecipe(environmentExpired + runAgain)
	}
	if err != nil {
		return c, err
	}
	c.Recipe.Path, c.Recipe.IdentifiedBy, c.Recipe.InputSnapshot, c.Input = made.file.path, made.identifiedBy, input.String(), input
	if made.rewrote {
		c.Input, err = clearRewritten(ctx, k.Store, input, made.file)
	}
	if err == nil && !s.directory {
		err = checkChanged(ctx, k.Store, c.Input, made.file.raw, s.digest)
	}
	if err != nil {
		return c, err
	}
	links, path, err := s.chain(ctx, made, &c)
	switch {
	case errors.Is(err, cas.ErrNotFound): // collected since the log was read
		return c, errExpired
	case err != nil:
		return c, err
	case req.GetNoChain() == "":
		c.Chain, err = used.chainOf(ctx, links, path, records)
	}
	if c.Chain == nil {
		c.Recipe.NoChain = cmp.Or(req.GetNoChain(), "its commands are too long to keep")
		return c, err
	}
	c.Recipe.Steps = uint32(len(links))
	return c, err
}

// chain returns the steps that lead to the result, and where the last one leaves it. It ends with the
// command that last wrote the declared path, if that is known, or else with the author.
// It also notes the author's computed inputs in c.
func (s search) chain(ctx context.Context, made authorship, c *Contents) (links []*link, path string, _ error) {
	end, execution, result := made.first, made.id, made.file
	latest := made.writes.latest()
	if writers, others := latest.writers(ctx, s.store, latest.files[0]); len(writers) == 1 && !others {
		end, execution, result = latest.commit, writers[0], latest.files[0]
	}
	last, earlier := lastSpan(s.log, slices.IndexFunc(s.log, func(c cas.Commit) bool { return c.Digest == end.Digest }), execution)
	links, computed, err := traceChain(ctx, s.store, last, earlier, made.id)
	if err != nil {
		return nil, "", err
	}
	c.Recipe.ComputedInputs = computed
	after, err := withoutOtherOutput(ctx, s.store, last, result.raw)
	links[len(links)-1].step.After = after.String()
	if err == nil && made.rewrote {
		links, err = withClearing(ctx, s.store, links, c.Input)
	}
	return links, result.path, err
}

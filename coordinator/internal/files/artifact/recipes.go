package artifact

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxRecipeBytes limits a recipe's document. The limits of a command keep it below 2 MiB.
const maxRecipeBytes = 4 << 20

// Recipes makes, finds, shares and releases the recipes of versions.
type Recipes struct {
	Artifacts *Service
	// Execution reads a record of the caller or a descendant, on whichever runner has it.
	Execution func(ctx context.Context, id string, waitMS uint32) (*skerryv1.Execution, error)
	// Lend lets a runner read a revision that another has. Images copies an image to a runner.
	Lend   func(ctx context.Context, to routing.Target, use *skerryv1.EnvironmentUse) (*skerryv1.LentRevision, error)
	Images routing.EnsureImage
	// StorageLeft returns the bytes that the caller's storage quotas still allow.
	StorageLeft func(ctx context.Context) uint64
}

// Recipe is a version's recipe, as a caller may use it.
type Recipe struct {
	Reference *skerryv1.ArtifactReference
	Status    *skerryv1.RecipeStatus
	Version   *raftlogv1.ArtifactVersion
	Record    *raftlogv1.ArtifactVersion
	Document  *skerryv1.Recipe
	// Own: the caller declared the version, or is an ancestor of the agent that did.
	Own bool
}

// Find reads a recipe from a runner that has it.
func (r Recipes) Find(ctx context.Context, sel *skerryv1.ArtifactSelector) (*Recipe, error) {
	a, v, err := r.Artifacts.findArtifact(ctx, sel)
	if err != nil {
		return nil, err
	}
	view := r.Artifacts.Store.Read()
	out := &Recipe{Reference: reference(a, v), Status: r.Artifacts.recipeStatus(v), Version: v, Record: view.ArtifactVersion(v.GetRecipe()),
		Document: &skerryv1.Recipe{}, Own: auth.Caller(ctx).InFamily(view, v.GetAgent())}
	switch {
	case out.Record == nil:
		return nil, noRecipe(v)
	case !out.Own && !out.Record.GetAsRecipe().GetShared():
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "ask that agent to share it", "the recipe is private to agent %q", v.GetAgent())
	}
	err = r.AtCopies(ctx, out, func(at routing.Target) error { return readDocument(ctx, at, out.Record.GetId(), out.Document) })
	return out, err
}

// Document reads a recipe. It does not check the caller's rights.
func (r Recipes) Document(ctx context.Context, record *raftlogv1.ArtifactVersion) (*skerryv1.Recipe, error) {
	out := &skerryv1.Recipe{}
	return out, r.AtCopies(ctx, &Recipe{Record: record}, func(at routing.Target) error { return readDocument(ctx, at, record.GetId(), out) })
}

// AtCopies makes a call at a runner that has the recipe, or at the next one if that fails.
func (r Recipes) AtCopies(ctx context.Context, recipe *Recipe, call func(routing.Target) error) error {
	err := r.Artifacts.Copies.atCopies(ctx, recipe.Record, call)
	if problem.Of(err).GetReason() == problem.ArtifactLost {
		e := rpcerr.From(err)
		e.Remedy = "release it, and declare the file again; enable workspace replication to keep recipes on two runners"
		return e
	}
	return err
}

func readDocument(ctx context.Context, at routing.Target, id string, into *skerryv1.Recipe) error {
	text, err := readPart(ctx, at, &skerryv1.DownloadKeptArtifactRequest{VersionId: id})
	if err != nil {
		return err
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, into)
}

func readPart(ctx context.Context, at routing.Target, req *skerryv1.DownloadKeptArtifactRequest) ([]byte, error) {
	var text bytes.Buffer
	err := passBytes(ctx, at, req, func(data []byte) error {
		if text.Write(data); text.Len() > maxRecipeBytes {
			return fmt.Errorf("recipe %s has over %d bytes", req.GetVersionId(), maxRecipeBytes)
		}
		return nil
	})
	return text.Bytes(), err
}

// Chain reads the chain of a recipe that has one. It does not check the caller's rights.
func (r Recipes) Chain(ctx context.Context, record *raftlogv1.ArtifactVersion) (*skerryv1.Chain, error) {
	out := &skerryv1.Chain{}
	return out, r.Artifacts.Copies.atNewCopies(ctx, record, func(at routing.Target) error {
		text, err := readPart(ctx, at, &skerryv1.DownloadKeptArtifactRequest{VersionId: record.GetId(), Chain: true})
		if err != nil {
			return err
		}
		err = proto.Unmarshal(text, out)
		for i, step := range out.GetSteps() { // callers index by them
			step.Number = uint32(i + 1)
		}
		return err
	})
}

// Source says from where a runner gets the tree of a version or recipe.
func (r Recipes) Source(ctx context.Context, record *raftlogv1.ArtifactVersion, runner string) (*skerryv1.PullSource, error) {
	return r.Artifacts.Copies.artifactSource(ctx, record, runner)
}

func noRecipe(v *raftlogv1.ArtifactVersion) error {
	e := problem.New(connect.CodeFailedPrecondition, problem.NoRecipe, "declare a file that a command wrote", "version %d has no recipe: %s", v.GetNumber(), whyNoRecipe(v))
	e.Field = "artifact"
	return e
}

func whyNoRecipe(v *raftlogv1.ArtifactVersion) string {
	return cmp.Or(v.GetNoRecipe(), "none was kept when it was declared; declare the file again")
}

// ShareRecipe implements RecipeServiceHandler.
func (r Recipes) ShareRecipe(ctx context.Context, req *connect.Request[skerryv1.ShareRecipeRequest]) (*connect.Response[skerryv1.ShareRecipeResponse], error) {
	a, v, err := r.Artifacts.findArtifact(ctx, req.Msg.GetArtifact())
	switch {
	case err != nil:
		return nil, err
	case !auth.Caller(ctx).InFamily(r.Artifacts.Store.Read(), v.GetAgent()):
		return nil, notOwner(v, "ask that agent or one of its ancestors")
	case req.Msg.GetShared() && !auth.Caller(ctx).RunsAnyCommand(): // it gives others more than the token can read
		return nil, toolpolicy.Denied("use a token that may call run_shell without limits", "sharing a recipe, because it restricts run_shell")
	case req.Msg.GetWithChain() && !req.Msg.GetShared():
		return nil, problem.Invalid("withChain", "share the recipe, or omit it", "applies only to sharing")
	case v.GetRecipe() == "":
		return nil, noRecipe(v)
	}
	op := &raftlogv1.ChangeRecipe{VersionId: v.GetId(), Change: &raftlogv1.ChangeRecipe_Share{Share: req.Msg.GetShared()}, WithChain: req.Msg.GetWithChain()}
	if err := r.change(ctx, op); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ShareRecipeResponse{Artifact: reference(a, v), Status: r.Artifacts.recipeStatus(v)}), nil
}

// ReleaseRecipe implements RecipeServiceHandler.
func (r Recipes) ReleaseRecipe(ctx context.Context, req *connect.Request[skerryv1.ReleaseRecipeRequest]) (*connect.Response[skerryv1.ReleaseRecipeResponse], error) {
	s := r.Artifacts
	a, v, err := s.findRecord(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	if !auth.Caller(ctx).Oversees(s.Store.Read(), v.GetAgent()) {
		return nil, notOwner(v, "ask that agent, one of its ancestors, or an admin")
	}
	if gone := recipesOf(s.Store.Read(), v); len(gone) > 0 {
		why := fmt.Sprintf("agent %s released it", auth.Caller(ctx).Subject)
		if err := r.change(ctx, &raftlogv1.ChangeRecipe{VersionId: v.GetId(), Change: &raftlogv1.ChangeRecipe_Release{Release: why}}); err != nil {
			return nil, err
		}
		s.Copies.dropDeleted(ctx, gone)
		v = cmp.Or(s.Store.Read().ArtifactVersion(v.GetId()), v)
	}
	return connect.NewResponse(&skerryv1.ReleaseRecipeResponse{Artifact: reference(a, v), Status: s.recipeStatus(v)}), nil
}

func notOwner(v *raftlogv1.ArtifactVersion, remedy string) error {
	return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, remedy, "agent %q declared version %d", v.GetAgent(), v.GetNumber())
}

// Reference names a version, or only its id if it was deleted.
func (r Recipes) Reference(version string) *skerryv1.ArtifactReference {
	view := r.Artifacts.Store.Read()
	if v := view.ArtifactVersion(version); v != nil {
		return reference(view.Artifact(v.GetArtifact()), v)
	}
	return &skerryv1.ArtifactReference{VersionId: version}
}

func recipesOf(view state.Reader, versions ...*raftlogv1.ArtifactVersion) (out []*raftlogv1.ArtifactVersion) {
	for _, v := range versions {
		if recipe := view.ArtifactVersion(v.GetRecipe()); recipe != nil {
			out = append(out, recipe)
		}
	}
	return out
}

func (s *Service) recipeStatus(v *raftlogv1.ArtifactVersion) *skerryv1.RecipeStatus {
	recipe := s.Store.Read().ArtifactVersion(v.GetRecipe())
	if recipe == nil {
		return &skerryv1.RecipeStatus{State: skerryv1.RecipeNone, Reason: whyNoRecipe(v)}
	}
	state, copies, _ := s.stateOf(recipe)
	return &skerryv1.RecipeStatus{State: state, Runners: copies, Shared: recipe.GetAsRecipe().GetShared(), ChainShared: recipe.GetAsRecipe().GetChainShared(),
		Bytes: recipe.GetAsRecipe().GetBytes(), CountedBytes: recipe.GetSize()}
}

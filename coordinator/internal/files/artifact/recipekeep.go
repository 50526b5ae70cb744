package artifact

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/format/units"
	"skerry.internal/internal/telemetry/mask"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const (
	// maxBases limits the earlier recipes that a runner compares a new one with.
	maxBases = 16
	// maxReason limits the text that says why a version has no recipe.
	maxReason = 300
	// maxCommandText limits the command in the response to a declaration.
	maxCommandText = 1000
	// maxRecordBytes limits the records of executions that are sent to a runner, and maxRounds the calls.
	maxRecordBytes, maxRounds = 3 << 20, 5
)

// add gives a version that was just declared its recipe, or records why it has none. The version
// exists either way, so a failure here does not fail the declaration.
func (r Recipes) add(ctx context.Context, d declaration, v *raftlogv1.ArtifactVersion) missing {
	ours := v.GetAgent() == auth.Caller(ctx).Subject && v.GetWorkspace() == d.to.Workspace.GetId()
	if v.GetRecipe() != "" || !ours || !r.Artifacts.Store.Read().KeepsRecipes() {
		return missing{}
	}
	none, err := r.keep(ctx, d, v)
	if err != nil {
		r.Artifacts.Copies.Logger.WarnContext(ctx, "recipe not kept", "version", v.GetId(), "error", err)
		none.why = notStored(err)
	}
	why := input.Clip(none.why, maxReason)
	if why == "" || why == v.GetNoRecipe() {
		return none
	}
	if err := r.change(ctx, &raftlogv1.ChangeRecipe{VersionId: v.GetId(), Change: &raftlogv1.ChangeRecipe_Missing{Missing: why}}); err != nil {
		r.Artifacts.Copies.Logger.WarnContext(ctx, "missing recipe not recorded", "version", v.GetId(), "error", err)
	}
	return none
}

// missing says why a version has no recipe. If the version has one, only rewriter may be set.
type missing struct {
	why        string
	candidates []*skerryv1.ResultAuthor
	// rewriter is a later execution that the caller could have chosen.
	rewriter *skerryv1.ResultAuthor
}

// author returns the command of a version's recipe, or nil if the caller cannot read one.
func (r Recipes) author(ctx context.Context, v *raftlogv1.ArtifactVersion) *skerryv1.ResultAuthor {
	recipe, err := r.Find(ctx, &skerryv1.ArtifactSelector{Id: v.GetArtifact(), Version: v.GetNumber()})
	if err != nil {
		return nil
	}
	text := mask.Command(recipe.Document.GetCommand())
	if len(text) > maxCommandText {
		text = input.Clip(text, maxCommandText) + "..."
	}
	return &skerryv1.ResultAuthor{ExecutionId: recipe.Document.GetExecutionId(), Command: text, Path: recipe.Document.GetPath()}
}

// notStored gives no details, because every agent of the project can read its text.
func notStored(err error) string {
	reason := rpcerr.Relayed(err).Reason
	if reason == problem.LimitExceeded {
		return "the runner had no space for it; free some and declare the file again"
	}
	return fmt.Sprintf("it could not be stored (%s); declare the file again", reason)
}

// keep asks the runner for the recipe, and records it. As for a version, the runner pins first.
func (r Recipes) keep(ctx context.Context, d declaration, v *raftlogv1.ArtifactVersion) (missing, error) {
	to := d.to
	if d.req.GetNoRecipe() {
		return missing{why: "it was declared without one"}, nil
	}
	if !to.Link.TracesAuthors() {
		return missing{why: "its runner was too old to know which command made it; upgrade the runner and declare the file again"}, nil
	}
	id := ids.New(ids.ArtifactVersion, to.Link.Number, r.Artifacts.Store.Now()).String()
	r.Artifacts.Copies.declaring.begin(id)
	defer r.Artifacts.Copies.declaring.end(id)
	req := &skerryv1.KeepRecipeRequest{RecipeId: id, Agent: to.Workspace.GetAgent(), Workspace: to.Workspace.GetId(), Epoch: to.Workspace.GetEpoch(),
		Path: v.GetPath(), Digest: v.GetDigest(), Bases: recipeBases(r.Artifacts.Store.Read(), v, to.Link.Name), ExecutionId: d.req.GetExecutionId(), AnyPath: true}
	if v.GetPreview() == skerryv1.PreviewDirectory {
		req.DirectorySnapshot = d.snapshot
	}
	if d.req.GetNoChain() && to.Link.KnowsChains() {
		req.NoChain = "it was declared without one"
	}
	kept, err := r.ask(ctx, to, req)
	if err == nil && kept.GetAddedChainBytes() > 0 && !r.fitsTwice(ctx, v, kept.GetAddedBytes()) {
		req.NoChain = fmt.Sprintf("its %s would take over half of the space that the quotas leave", units.FormatSize(kept.GetAddedChainBytes()))
		kept, err = r.ask(ctx, to, req)
	}
	if err != nil || kept.GetMissing() != "" {
		return missing{why: kept.GetMissing(), candidates: kept.GetCandidates()}, err
	}
	err = r.record(ctx, v, &raftlogv1.ArtifactVersion{Id: id, Runner: to.Link.Name, Tree: input.Clip(kept.GetTree(), input.MaxDigest), Size: kept.GetAddedBytes(),
		AsRecipe: &raftlogv1.RecipeRecord{Bytes: kept.GetBytes(), SharesWith: input.Clip(kept.GetBase(), input.MaxDigest)}})
	switch {
	case err == nil && len(kept.GetCandidates()) > 0:
		return missing{rewriter: kept.GetCandidates()[0]}, nil
	case err == nil:
		return missing{}, nil
	case isUnknown(err):
		r.Artifacts.Copies.declaring.doubt(id)
		return missing{}, err
	}
	r.Artifacts.Copies.dropVersions(ctx, to.Link, id)
	if rpcerr.From(err).Reason == problem.LimitExceeded {
		return missing{why: fmt.Sprintf("its %s would exceed a quota; free some space and declare the file again", units.FormatSize(kept.GetAddedBytes()))}, nil
	}
	return missing{}, err
}

// fitsTwice reports whether a recipe leaves as much space in each quota as it takes. A chain is
// optional, and must not use up the space that commands and later versions need.
func (r Recipes) fitsTwice(ctx context.Context, v *raftlogv1.ArtifactVersion, size uint64) bool {
	most, used := r.Artifacts.ProjectBytes.Load(), r.Artifacts.Store.Read().ArtifactUsage(v.GetProject()).GetBytes()
	twice := &raftlogv1.DeclareArtifact{Version: &raftlogv1.ArtifactVersion{Size: 2 * size, Base: v.GetId()}, MostBytes: most}
	fitsProject := most == 0 || used+2*size <= most
	return fitsProject && 2*size <= r.StorageLeft(ctx) && r.Artifacts.artifactShare(auth.Caller(ctx), twice) == nil
}

// ask supplies what the runner lacks, because the workspace has moved since. The runner asks for the
// author's record, then for its software, and then for the same of the chain.
func (r Recipes) ask(ctx context.Context, to routing.Target, req *skerryv1.KeepRecipeRequest) (*skerryv1.KeepRecipeResponse, error) {
	keep := rpc.NewRecipeControlServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...).KeepRecipe
	tried := map[string]bool{}
	for round := 1; ; round++ {
		res, err := routing.Forward(ctx, to, req, keep, routing.Repeatable)
		if err != nil {
			return nil, err
		}
		if round == maxRounds {
			return res.Msg, nil
		}
		records := r.addRecords(ctx, req, res.Msg.GetUnknownExecutions())
		software := r.addSoftware(ctx, to, req, res.Msg, tried)
		if !records && !software {
			return res.Msg, nil
		}
	}
}

// addSoftware reports whether it has supplied any revision or image. It tries each only once, and notes that in tried.
// A shared environment stays at home during a visit, and an image stays on the runner that used it.
func (r Recipes) addSoftware(ctx context.Context, to routing.Target, req *skerryv1.KeepRecipeRequest, lacks *skerryv1.KeepRecipeResponse, tried map[string]bool) (added bool) {
	if r.Artifacts.Store.Read().PoolRunner(to.Link.Name) {
		return false
	}
	for _, id := range lacks.GetMissingImages() {
		if !tried[id] {
			tried[id] = true
			err := r.Images(ctx, to, id)
			added = added || err == nil
		}
	}
	for _, use := range lacks.GetMissingRevisions() {
		if tried[use.GetRevisionId()] || to.Workspace.GetVisitHome() == "" {
			continue
		}
		tried[use.GetRevisionId()] = true
		lent, err := r.Lend(ctx, to, use)
		if err == nil && proto.Size(req)+proto.Size(lent) <= maxRecordBytes {
			req.Revisions = append(req.Revisions, lent)
			added = true
		}
	}
	return added
}

// addRecords reports whether it added any. An execution whose record is unreachable stays without its command.
func (r Recipes) addRecords(ctx context.Context, req *skerryv1.KeepRecipeRequest, executions []string) (added bool) {
	size := proto.Size(req)
	for _, id := range executions {
		e, err := r.Execution(ctx, id, 0)
		if err != nil {
			continue
		}
		e.Stdout, e.Stderr, e.Changes, e.Snapshot, e.Usage = nil, nil, nil, nil, nil
		size += proto.Size(e)
		if size > maxRecordBytes {
			break
		}
		req.Executions, added = append(req.Executions, e), true
	}
	return added
}

// recipeBases lists the latest recipes of a version's agent and workspace that a runner has.
func recipeBases(view state.Reader, v *raftlogv1.ArtifactVersion, runner string) (out []string) {
	for _, r := range view.ArtifactsBy(v.GetAgent()) {
		if r.GetAsRecipe() != nil && r.GetWorkspace() == v.GetWorkspace() && state.HasCopy(r, runner) {
			out = append(out, r.GetId())
		}
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Compare(b, a) }) // ids start with their time
	return out[:min(len(out), maxBases)]
}

// record refuses a recipe that would use up a quota: the agent's commands would stop.
func (r Recipes) record(ctx context.Context, v, recipe *raftlogv1.ArtifactVersion) error {
	op := &raftlogv1.ChangeRecipe{VersionId: v.GetId(), Change: &raftlogv1.ChangeRecipe_Keep{Keep: recipe}, MostBytes: r.Artifacts.ProjectBytes.Load()}
	id := auth.Caller(ctx)
	if recipe.GetSize() > 0 && recipe.GetSize() >= r.StorageLeft(ctx) {
		return problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "", "the storage quota is too small")
	}
	follows := &raftlogv1.ArtifactVersion{Size: recipe.GetSize(), Base: v.GetId()}
	if err := r.Artifacts.artifactShare(id, &raftlogv1.DeclareArtifact{Version: follows, MostBytes: op.GetMostBytes()}); err != nil {
		return err
	}
	if err := r.Artifacts.Quota.MakeRoom(id, op); err != nil {
		return err
	}
	return r.change(context.WithoutCancel(ctx), op)
}

func (r Recipes) change(ctx context.Context, op *raftlogv1.ChangeRecipe) error {
	_, err := r.Artifacts.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ChangeRecipe{ChangeRecipe: op}})
	return err
}

package artifact

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxDeclared     = 50
	maxArtifactName = 255
	maxArtifactText = 1000
)

// Service implements skerry.v1.ArtifactService.
type Service struct {
	Store        statestore.Store
	Links        links.Directory
	Copies       *Copies
	Quota        quota
	Router       router
	Recipes      Recipes
	ProjectBytes atomic.Uint64
}

// DeclareArtifacts implements ArtifactServiceHandler. The workspace's runner keeps
// the bytes before their versions are recorded, so that none is without them.
func (s *Service) DeclareArtifacts(ctx context.Context, req *connect.Request[skerryv1.DeclareArtifactsRequest]) (*connect.Response[skerryv1.DeclareArtifactsResponse], error) {
	if err := checkDeclaration(req.Msg); err != nil {
		return nil, err
	}
	if err := checkChoice(req.Msg); err != nil {
		return nil, err
	}
	to, err := s.Router.RouteRecords(ctx, req.Msg.GetWorkspace())
	if err != nil {
		return nil, err
	}
	ask := &skerryv1.KeepArtifactsRequest{Agent: to.Workspace.GetAgent(), Workspace: to.Workspace.GetId(), Epoch: to.Workspace.GetEpoch(), Directories: to.Link.KnowsChains()}
	for _, p := range req.Msg.GetPaths() {
		id := ids.New(ids.ArtifactVersion, to.Link.Number, s.Store.Now()).String()
		ask.Files = append(ask.Files, &skerryv1.ArtifactToKeep{VersionId: id, Path: p})
		s.Copies.declaring.begin(id)
		defer s.Copies.declaring.end(id)
	}
	res, err := routing.Forward(ctx, to, ask, to.Link.Artifacts.KeepArtifacts, routing.Repeatable)
	if err != nil {
		return nil, withoutArtifacts(err, to.Link.Name)
	}
	if len(res.Msg.GetFiles()) != len(ask.GetFiles()) {
		return nil, problem.New(connect.CodeInternal, problem.Internal, "look at the runner's log", "runner %q returned results for %d of %d files", to.Link.Name, len(res.Msg.GetFiles()), len(ask.GetFiles()))
	}
	out := &skerryv1.DeclareArtifactsResponse{RunningExecutions: res.Msg.GetRunningExecutions()}
	for i, kept := range res.Msg.GetFiles() {
		d := declaration{req: req.Msg, to: to, version: ask.GetFiles()[i].GetVersionId(), path: req.Msg.GetPaths()[i], snapshot: res.Msg.GetSnapshot(), batch: res.Msg.GetFiles()}
		out.Results = append(out.Results, s.declare(ctx, d, kept))
	}
	return connect.NewResponse(out), nil
}

func checkDeclaration(req *skerryv1.DeclareArtifactsRequest) error {
	several := len(req.GetPaths()) > 1
	switch {
	case len(req.GetPaths()) == 0:
		return problem.Invalid("paths", "name 1 to 50 files of the workspace", "must not be empty")
	case len(req.GetPaths()) > maxDeclared:
		return problem.Limit("paths", "50 files", "call again for the others, or pack them into an archive")
	case several && req.GetName() != "":
		return problem.Invalid("name", "declare that file separately, or omit the name to name each artifact after its file", "can be set only when declaring a single file")
	case several && req.GetBaseVersionId() != "":
		return problem.Invalid("baseVersionId", "declare that file separately", "can be set only when declaring a single file")
	case len(req.GetDescription()) > maxArtifactText:
		return problem.Limit("description", "1000 bytes", "shorten it")
	case len(req.GetBaseVersionId()) > input.MaxDigest:
		return problem.Missing("baseVersionId", "no such version in the project")
	case req.GetName() != "":
		return checkArtifactName(req.GetName())
	}
	return nil
}

func checkChoice(req *skerryv1.DeclareArtifactsRequest) error {
	if req.GetExecutionId() == "" {
		return nil
	}
	if req.GetNoRecipe() {
		return problem.Invalid("executionId", "omit one of them", "chooses a recipe, and cannot be combined with keeping none")
	}
	if _, err := ids.Parse(ids.Execution, req.GetExecutionId()); err != nil {
		return problem.Invalid("executionId", "declare the file without it, to list the candidates", "%.64q is not the id of an execution", req.GetExecutionId())
	}
	return nil
}

// checkArtifactName: a name can be a relative path, so that who gets the artifact
// can call it so, and is no id.
func checkArtifactName(name string) error {
	_, notID := ids.Parse(ids.Artifact, name)
	odd := func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError }
	switch {
	case len(name) > maxArtifactName:
		return problem.Limit("name", "255 bytes", "give a shorter name")
	case !fs.ValidPath(name) || name == "." || strings.ContainsFunc(name, odd) || notID == nil:
		return problem.Invalid("name", "use printable characters, with slashes only between names, such as tables/d.csv", "%.64q is not a valid artifact name", name)
	}
	return nil
}

// declaration is one file that is being declared.
type declaration struct {
	req                     *skerryv1.DeclareArtifactsRequest
	to                      routing.Target
	version, path, snapshot string
	batch                   []*skerryv1.KeptArtifact
}

// defaultName is the file's name, or its path if another file of the call or the
// workspace claims that name. A file that is declared again keeps its artifact.
func (s *Service) defaultName(agent string, d declaration, file string) string {
	view, base := s.Store.Read(), path.Base(file)
	project := view.Agent(agent).GetProject()
	latest := view.ArtifactVersion(view.ArtifactNamed(project, base).GetLatest())
	ours := latest.GetWorkspace() == d.to.Workspace.GetId()
	if ours && latest.GetPath() == file {
		return base
	}
	shared := slices.ContainsFunc(d.batch, func(k *skerryv1.KeptArtifact) bool {
		other := k.GetFile().GetPath()
		return other != file && path.Base(other) == base
	})
	if ours || shared || view.ArtifactNamed(project, file) != nil {
		return file
	}
	return base
}

// declare records one version. What is kept of a file that became none is let go
// of; where that is not known, the leader finds out (keepArtifacts).
func (s *Service) declare(ctx context.Context, d declaration, kept *skerryv1.KeptArtifact) *skerryv1.DeclaredArtifact {
	out := &skerryv1.DeclaredArtifact{Path: strings.ToValidUTF8(d.path, "\uFFFD")}
	if kept.GetProblem() != nil {
		out.Message, out.Problem = input.Clip(kept.GetMessage(), input.MaxDetail), kept.GetProblem()
		return out
	}
	given, err := s.recordVersion(ctx, d, kept)
	if err == nil && given.GetVersion().GetId() != d.version {
		err = s.Copies.recoverLost(ctx, given.GetVersion(), d.to.Link, kept.GetTree())
	}
	if given.GetVersion().GetId() != d.version && (given != nil || !isUnknown(err)) {
		s.Copies.dropVersions(ctx, d.to.Link, d.version)
	}
	if err != nil {
		e := rpcerr.Relayed(err)
		out.Message, out.Problem = e.Message, e.Proto()
		return out
	}
	others := s.Recipes.add(ctx, d, given.GetVersion())
	out.Candidates, out.RewrittenBy, out.LeftOut = others.candidates, others.rewriter, kept.GetLeftOut()
	version := cmp.Or(s.Store.Read().ArtifactVersion(given.GetVersion().GetId()), given.GetVersion())
	out.Artifact, out.Unchanged = s.apiArtifact(given.GetArtifact(), version), given.GetVersion().GetId() != d.version
	if status := out.GetArtifact().GetLatest().GetRecipe(); version.GetAgent() != auth.Caller(ctx).Subject && !status.GetShared() {
		status.Reason = fmt.Sprintf("agent %s declared these bytes first; for a recipe of your own, declare the file under another name", version.GetAgent())
	}
	out.Author = s.Recipes.author(ctx, version)
	if chosen := d.req.GetExecutionId(); chosen != "" && out.Author != nil && out.Author.GetExecutionId() != chosen {
		out.Artifact.Latest.Recipe.Reason = fmt.Sprintf("it keeps its first recipe, which is not the chosen one; release that (%s) and declare the file again", action.ReleaseRecipe)
	}
	return out
}

func isUnknown(err error) bool {
	return err != nil && rpcerr.From(err).Reason == problem.OutcomeUnknown
}

func (s *Service) recordVersion(ctx context.Context, d declaration, kept *skerryv1.KeptArtifact) (*raftlogv1.ArtifactDeclared, error) {
	id, info := auth.Caller(ctx), kept.GetFile()
	runner := runnerToRecord(s.Store.Read(), state.HomeOf(d.to.Workspace), d.to.Link.Name)
	op := &raftlogv1.DeclareArtifact{ArtifactId: ids.New(ids.Artifact, 0, s.Store.Now()).String(), Name: d.req.GetName(), DefaultName: s.defaultName(id.Subject, d, info.GetPath()),
		Description: strings.ToValidUTF8(d.req.GetDescription(), "\uFFFD"), MostBytes: s.ProjectBytes.Load()}
	op.Version = &raftlogv1.ArtifactVersion{Id: d.version, Digest: input.Clip(info.GetDigest(), input.MaxDigest), Size: info.GetSize(), MediaType: input.Clip(kept.GetMediaType(), input.MaxDigest),
		Preview: input.Clip(kept.GetPreview(), input.MaxDigest), Agent: id.Subject, Workspace: d.to.Workspace.GetId(), Runner: runner, Path: input.Clip(info.GetPath(), input.MaxPath),
		Snapshot: input.Clip(d.snapshot, input.MaxDigest), Base: d.req.GetBaseVersionId(), Tree: input.Clip(kept.GetTree(), input.MaxDigest)}
	if op.GetName() == "" {
		if err := checkArtifactName(op.GetDefaultName()); err != nil {
			return nil, err
		}
	}
	if view := s.Store.Read(); isSkill(view.Artifact(view.ArtifactVersion(d.req.GetBaseVersionId()).GetArtifact())) {
		return nil, problem.Missing("baseVersionId", "no such version in the project")
	}
	return s.commitVersion(ctx, op)
}

// commitVersion records a pinned version within the caller's quotas.
func (s *Service) commitVersion(ctx context.Context, op *raftlogv1.DeclareArtifact) (*raftlogv1.ArtifactDeclared, error) {
	id := auth.Caller(ctx)
	if err := s.artifactShare(id, op); err != nil {
		return nil, err
	}
	if err := s.Quota.MakeRoom(id, op); err != nil {
		return nil, err
	}
	// To its end though the caller leaves: the version must be known to be recorded
	// or not.
	answer, err := s.apply(context.WithoutCancel(ctx), &raftlogv1.Command{Op: &raftlogv1.Command_DeclareArtifact{DeclareArtifact: op}})
	if isUnknown(err) {
		s.Copies.declaring.doubt(op.GetVersion().GetId())
	}
	return answer.GetArtifactDeclared(), declareRemedy(err)
}

// apply commits a command. There is no answer if this coordinator did not apply the
// entry because its state has diverged (ErrDiverged). Others may have applied it.
func (s *Service) apply(ctx context.Context, cmd *raftlogv1.Command) (*raftlogv1.Answer, error) {
	answer, err := s.Store.Apply(ctx, cmd)
	if err == nil && answer == nil {
		return nil, rpcerr.OutcomeUnknown("this coordinator cannot determine whether the change was applied")
	}
	return answer, err
}

// remove deletes one version of an artifact, or all if version is empty.
func (s *Service) remove(ctx context.Context, artifact, version string) (left *raftlogv1.Artifact, err error) {
	view := s.Store.Read()
	gone := []*raftlogv1.ArtifactVersion{view.ArtifactVersion(version)}
	if version == "" {
		gone = view.VersionsOfArtifact(artifact, 0, state.MaxArtifactVersions)
	}
	gone = append(gone, recipesOf(view, gone...)...)
	answer, err := s.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_DeleteArtifact{DeleteArtifact: &raftlogv1.DeleteArtifact{Id: artifact, VersionId: version}}})
	if err == nil {
		s.Copies.dropDeleted(ctx, gone)
	}
	return answer.GetArtifact(), err
}

func declareRemedy(err error) error {
	if err == nil {
		return nil
	}
	switch e := rpcerr.From(err); e.Reason {
	case problem.VersionConflict:
		e.Remedy = "review that version and pass its id as baseVersionId (--base), or use another name"
		return e
	case problem.LimitExceeded:
		e.Limit = e.Message
		e.Remedy = "delete artifacts or older versions (skerry artifact delete)"
		return e
	}
	return err
}

// artifactShare keeps half of what a project may have for others than one family:
// agents that name no project are all in the same one.
func (s *Service) artifactShare(id auth.Identity, op *raftlogv1.DeclareArtifact) error {
	view, size, most := s.Store.Read(), op.GetVersion().GetSize(), op.GetMostBytes()/2
	project := view.Agent(id.Subject).GetProject()
	usage := view.ArtifactUsage(project)
	isNew := op.GetVersion().GetBase() == "" && view.ArtifactNamed(project, cmp.Or(op.GetName(), op.GetDefaultName())) == nil
	full := func(artifacts int, bytes uint64) bool {
		return isNew && artifacts >= state.MaxArtifacts/2 || op.GetMostBytes() > 0 && bytes+size > most
	}
	if id.Role != skerryv1.RoleAgent || !full(int(usage.GetArtifacts()), usage.GetBytes()) || !full(view.FamilyArtifacts(view.Root(id.Subject))) {
		return nil
	}
	return problem.Limit("", fmt.Sprintf("%d artifacts or %d bytes per top-level agent and its descendants", state.MaxArtifacts/2, most), "delete artifacts or older versions (skerry artifact delete)")
}

// dropVersions lets a runner forget versions that there are not and never will
// be. One that it keeps all the same is found by keepArtifacts.
func (s *Copies) dropVersions(ctx context.Context, l *links.Link, versions ...string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), links.AskTimeout)
	defer cancel()
	for some := range slices.Chunk(versions, artifactBatch) {
		if _, err := l.Artifacts.DropArtifacts(ctx, connect.NewRequest(&skerryv1.DropArtifactsRequest{VersionIds: some})); err != nil {
			s.Logger.InfoContext(ctx, "versions are kept for a while", "runner", l.Name, "versions", len(some), "error", err)
			return
		}
	}
}

// DeleteArtifact implements ArtifactServiceHandler.
func (s *Service) DeleteArtifact(ctx context.Context, req *connect.Request[skerryv1.DeleteArtifactRequest]) (*connect.Response[skerryv1.DeleteArtifactResponse], error) {
	a, v, err := s.findRecord(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	if !auth.Caller(ctx).Oversees(s.Store.Read(), a.GetAgent()) {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "ask that agent, one of its ancestors, or an admin", "the artifact was created by agent %q", a.GetAgent())
	}
	version := ""
	if req.Msg.GetArtifact().GetVersion() > 0 {
		version = v.GetId()
	}
	left, err := s.remove(ctx, a.GetId(), version)
	if e := problem.Of(err); e.GetReason() == problem.InvalidArgument {
		return nil, problem.Invalid("artifact.version", "omit version to delete the whole artifact, or declare a newer version first", "the latest version cannot be deleted separately")
	}
	if err != nil {
		return nil, err
	}
	out := &skerryv1.DeleteArtifactResponse{}
	if left.GetVersions() > 0 {
		out.Artifact = s.apiArtifact(left, s.Store.Read().ArtifactVersion(left.GetLatest()))
	}
	return connect.NewResponse(out), nil
}

// dropDeleted tells the runners that have versions which were deleted.
func (s *Copies) dropDeleted(ctx context.Context, gone []*raftlogv1.ArtifactVersion) {
	at := make(map[string][]string)
	for _, v := range gone {
		for _, runner := range v.GetCopies() {
			at[runner] = append(at[runner], v.GetId())
		}
	}
	for runner, versions := range at {
		if l := s.Links.Get(runner); l != nil {
			s.dropVersions(ctx, l, versions...)
		}
	}
}

// withoutArtifacts words the answer of a runner that is too old for them.
func withoutArtifacts(err error, runner string) error {
	if connect.CodeOf(err) == connect.CodeUnimplemented && connect.IsWireError(err) {
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "upgrade it", "runner %q is too old for artifacts", runner)
	}
	return err
}

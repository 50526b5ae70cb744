package artifact

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	listedArtifacts = 50
	maxListedArts   = 200
	// shownVersions are the versions that a revision's provenance names.
	shownVersions = 10
	// lookedVersions are looked at for them: the token may not be for all.
	lookedVersions = 100
)

// findArtifact finds an artifact whose bytes the caller may have, and the version
// that is meant. Whatever it may not see is answered like what there is not.
func (s *Service) findArtifact(ctx context.Context, sel *skerryv1.ArtifactSelector) (*raftlogv1.Artifact, *raftlogv1.ArtifactVersion, error) {
	return s.lookArtifact(ctx, sel, seesArtifact)
}

// findRecord is findArtifact for calls that give no bytes.
func (s *Service) findRecord(ctx context.Context, sel *skerryv1.ArtifactSelector) (*raftlogv1.Artifact, *raftlogv1.ArtifactVersion, error) {
	return s.lookArtifact(ctx, sel, seesRecord)
}

type seesVersion func(auth.Identity, state.Reader, *raftlogv1.Artifact, *raftlogv1.ArtifactVersion) bool

func (s *Service) lookArtifact(ctx context.Context, sel *skerryv1.ArtifactSelector, sees seesVersion) (*raftlogv1.Artifact, *raftlogv1.ArtifactVersion, error) {
	view, id := s.Store.Read(), auth.Caller(ctx)
	var a *raftlogv1.Artifact
	switch {
	case (sel.GetId() == "") == (sel.GetName() == ""):
		return nil, nil, problem.Invalid("artifact", "give exactly one of id and name", "id and name are both set or both empty")
	case sel.GetId() != "":
		a = view.Artifact(sel.GetId())
	default:
		a = view.ArtifactNamed(view.Agent(id.Subject).GetProject(), sel.GetName())
	}
	v := view.ArtifactVersion(a.GetLatest())
	if !sees(id, view, a, v) {
		return nil, nil, problem.Missing("artifact", "no such artifact in the project")
	}
	if n := sel.GetVersion(); n > 0 {
		if v = view.ArtifactNumber(a.GetId(), n); !sees(id, view, a, v) {
			return nil, nil, problem.Missing("artifact.version", "artifact %q has no version %d", a.GetName(), n)
		}
	}
	return a, v, nil
}

// seesArtifact reports whether a version is of the caller's project, and was
// declared on a runner that the token is for.
func seesArtifact(id auth.Identity, view state.Reader, a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion) bool {
	return seesRecord(id, view, a, v) && a.GetProject() == view.Agent(id.Subject).GetProject()
}

// seesRecord is seesArtifact; but admins see what there is in other projects, too,
// though not what is in it.
func seesRecord(id auth.Identity, view state.Reader, a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion) bool {
	return a != nil && v != nil && !isSkill(a) && id.Allows(DeclaredOn(view, v)) && (id.Role == skerryv1.RoleAdmin || a.GetProject() == view.Agent(id.Subject).GetProject())
}

// ListArtifacts implements ArtifactServiceHandler.
func (s *Service) ListArtifacts(ctx context.Context, req *connect.Request[skerryv1.ListArtifactsRequest]) (*connect.Response[skerryv1.ListArtifactsResponse], error) {
	limit, err := pageLimit(req.Msg.GetLimit())
	if err != nil {
		return nil, err
	}
	view, id := s.Store.Read(), auth.Caller(ctx)
	project := view.Agent(id.Subject).GetProject()
	if want := req.Msg.GetProject(); want != "" && want != project {
		if id.Role != skerryv1.RoleAdmin {
			return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit project", "an agent can list only its own project's artifacts")
		}
		project = want
	}
	out := &skerryv1.ListArtifactsResponse{}
	view.ArtifactsOfProject(project, req.Msg.GetPageToken(), func(a *raftlogv1.Artifact) bool {
		latest := view.ArtifactVersion(a.GetLatest())
		if !seesRecord(id, view, a, latest) {
			return true
		}
		if len(out.Artifacts) == limit {
			out.NextPageToken = out.GetArtifacts()[limit-1].GetName()
			return false
		}
		out.Artifacts = append(out.Artifacts, s.apiArtifact(a, latest))
		return true
	})
	return connect.NewResponse(out), nil
}

func pageLimit(asked uint32) (int, error) {
	if asked > maxListedArts {
		return 0, problem.Limit("limit", "200 per page", "request fewer and use nextPageToken")
	}
	return cmp.Or(int(asked), listedArtifacts), nil
}

// GetArtifact implements ArtifactServiceHandler.
func (s *Service) GetArtifact(ctx context.Context, req *connect.Request[skerryv1.GetArtifactRequest]) (*connect.Response[skerryv1.GetArtifactResponse], error) {
	limit, err := pageLimit(req.Msg.GetLimit())
	if err != nil {
		return nil, err
	}
	a, v, err := s.findRecord(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	view := s.Store.Read()
	out := &skerryv1.GetArtifactResponse{Artifact: s.apiArtifact(a, view.ArtifactVersion(a.GetLatest()))}
	if req.Msg.GetArtifact().GetVersion() > 0 {
		out.Versions = append(out.Versions, s.apiVersion(v))
		return connect.NewResponse(out), nil
	}
	below := uint64(0)
	if token := req.Msg.GetPageToken(); token != "" {
		if below, err = strconv.ParseUint(token, 10, 32); err != nil || below == 0 {
			return nil, rpcerr.BadPageToken()
		}
	}
	list := view.VersionsOfArtifact(a.GetId(), uint32(below), limit+1)
	if len(list) > limit {
		list = list[:limit]
		out.NextPageToken = strconv.FormatUint(uint64(list[limit-1].GetNumber()), 10)
	}
	for _, v := range list {
		if seesRecord(auth.Caller(ctx), view, a, v) {
			out.Versions = append(out.Versions, s.apiVersion(v))
		}
	}
	return connect.NewResponse(out), nil
}

// ReadArtifact implements ArtifactServiceHandler.
func (s *Service) ReadArtifact(ctx context.Context, req *connect.Request[skerryv1.ReadArtifactRequest]) (*connect.Response[skerryv1.ReadArtifactResponse], error) {
	a, v, err := s.findToRead(ctx, req.Msg)
	if err != nil {
		return nil, err
	}
	var page *skerryv1.ReadFileResponse
	err = s.Copies.atReadable(ctx, v, func(to routing.Target) error {
		res, err := routing.Forward(ctx, to, &skerryv1.ReadKeptArtifactRequest{VersionId: v.GetId(), Offset: req.Msg.GetOffset(), Limit: req.Msg.GetLimit(),
			Encoding: req.Msg.GetEncoding(), Media: req.Msg.GetMedia()}, to.Link.Artifacts.ReadKeptArtifact, routing.Reads)
		if err == nil {
			page = res.Msg.GetPage()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ReadArtifactResponse{Artifact: reference(a, v), Version: s.apiVersion(v), Text: page.GetText(), Offset: page.GetOffset(), Lines: page.GetLines(),
		NextOffset: page.GetNextOffset(), Binary: page.GetBinary(), OmittedBytes: page.GetOmittedBytes(),
		Encoding: page.GetEncoding(), EncodingGuessed: page.GetEncodingGuessed(), LineEnding: page.GetLineEnding(), Media: page.GetMedia()}), nil
}

// DownloadArtifact implements ArtifactServiceHandler. Where one runner leaves
// while it sends, another that has the bytes goes on.
func (s *Service) DownloadArtifact(ctx context.Context, req *connect.Request[skerryv1.DownloadArtifactRequest], out *connect.ServerStream[skerryv1.DownloadArtifactResponse]) error {
	_, v, err := s.findArtifact(ctx, req.Msg.GetArtifact())
	if err != nil {
		return err
	}
	offset := req.Msg.GetOffset()
	if offset > v.GetSize() {
		return problem.Invalid("offset", "use an offset within the file", "%d is past the end of the file (%d bytes)", offset, v.GetSize())
	}
	begun, rest := false, &skerryv1.DownloadKeptArtifactRequest{VersionId: v.GetId(), Offset: offset}
	return s.Copies.atReadable(ctx, v, func(to routing.Target) error {
		if !begun {
			if err := out.Send(&skerryv1.DownloadArtifactResponse{Part: &skerryv1.DownloadArtifactResponse_Header{Header: s.apiVersion(v)}}); err != nil {
				return err
			}
			begun = true
		}
		return passBytes(ctx, to, rest, func(data []byte) error {
			return out.Send(&skerryv1.DownloadArtifactResponse{Part: &skerryv1.DownloadArtifactResponse_Data{Data: data}})
		})
	})
}

// passBytes passes a version's bytes on from the request's offset, which it moves.
func passBytes(ctx context.Context, to routing.Target, req *skerryv1.DownloadKeptArtifactRequest, send func([]byte) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := to.Link.Artifacts.DownloadKeptArtifact(ctx, connect.NewRequest(req))
	if err != nil {
		return to.Failure(ctx, err, routing.Reads)
	}
	defer func() { _ = in.Close() }()
	for in.Receive() {
		data := in.Msg().GetData()
		if err := send(data); err != nil {
			return err
		}
		req.Offset += uint64(len(data))
	}
	if err := in.Err(); err != nil {
		return to.Failure(ctx, err, routing.Reads)
	}
	return nil
}

// atCopies makes a call at a runner that has a version: at the next one when one
// cannot be reached, or turns out not to have it or to have it damaged.
func (s *Copies) atCopies(ctx context.Context, v *raftlogv1.ArtifactVersion, call func(routing.Target) error) error {
	var away []string
	var damaged error
	for _, runner := range s.copiesOf(v) {
		l := s.Links.Get(runner)
		if l == nil {
			away = append(away, runner)
			continue
		}
		err := call(routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Runner: runner}})
		switch {
		case rpcerr.RunnerAway(err):
			away = append(away, runner)
		case problem.Of(err).GetReason() == problem.StoreFailed:
			damaged = err
		case problem.Of(err).GetReason() != problem.NotFound:
			return err
		}
	}
	if damaged != nil && len(away) == 0 {
		return damaged
	}
	return withoutCopy(v, away)
}

// atReadable is atCopies for a call that reads a version's content.
func (s *Copies) atReadable(ctx context.Context, v *raftlogv1.ArtifactVersion, call func(routing.Target) error) error {
	if v.GetPreview() == skerryv1.PreviewDirectory {
		return s.atNewCopies(ctx, v, call)
	}
	return s.atCopies(ctx, v, call)
}

// atNewCopies is atCopies without the runners that can store a chain or a directory, but cannot read it.
func (s *Copies) atNewCopies(ctx context.Context, v *raftlogv1.ArtifactVersion, call func(routing.Target) error) error {
	var tooOld error
	err := s.atCopies(ctx, v, func(at routing.Target) error {
		if at.Link.KnowsChains() {
			return call(at)
		}
		tooOld = routing.TooOld(at.Link, "artifact", "chains and directories")
		return problem.Missing("artifact", "ask the next runner")
	})
	if problem.Of(err).GetReason() == problem.ArtifactLost {
		return cmp.Or(tooOld, err)
	}
	return err
}

func (s *Copies) damaged(v *raftlogv1.ArtifactVersion, runner string) bool {
	return s.Damage.Of(runner, skerryv1.CopyArtifact, v.GetId()) != nil
}

// copiesOf are the runners that have a version. Those that were removed stay in the
// records for a moment.
func (s *Copies) copiesOf(v *raftlogv1.ArtifactVersion) []string {
	view := s.Store.Read()
	return slices.DeleteFunc(slices.Clone(v.GetCopies()), func(runner string) bool { return view.Runner(runner) == nil })
}

func withoutCopy(v *raftlogv1.ArtifactVersion, away []string) *problem.Error {
	if len(away) == 0 {
		return problem.New(connect.CodeDataLoss, problem.ArtifactLost, "declare the file again; enable workspace replication to keep artifacts on two runners",
			"no runner has the content of %s any more", nameOf(v))
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "",
		"%s is stored only on runner %s, which is not connected", nameOf(v), strings.Join(away, " and ")).
		Suggest("repeat the call when it is up again (%s)", action.ListRunners).Retry()
}

func nameOf(v *raftlogv1.ArtifactVersion) string {
	if v.GetAsRecipe() != nil {
		return "the recipe"
	}
	return fmt.Sprintf("version %d", v.GetNumber())
}

func reference(a *raftlogv1.Artifact, v *raftlogv1.ArtifactVersion) *skerryv1.ArtifactReference {
	return &skerryv1.ArtifactReference{ArtifactId: a.GetId(), Name: a.GetName(), VersionId: v.GetId(), Version: v.GetNumber(), HasRecipe: v.GetRecipe() != ""}
}

func (s *Service) apiArtifact(a *raftlogv1.Artifact, latest *raftlogv1.ArtifactVersion) *skerryv1.Artifact {
	return &skerryv1.Artifact{Id: a.GetId(), Project: a.GetProject(), Name: a.GetName(), Description: a.GetDescription(), Agent: a.GetAgent(), Created: a.GetCreated(),
		Latest: s.apiVersion(latest), Versions: a.GetVersions(), Bytes: a.GetBytes()}
}

// stateOf returns the state of a version or recipe, and the runners with good and damaged copies.
func (s *Service) stateOf(v *raftlogv1.ArtifactVersion) (state string, copies, damaged []string) {
	state = skerryv1.ArtifactLost
	for _, runner := range s.Copies.copiesOf(v) {
		if s.Copies.damaged(v, runner) {
			state, damaged = skerryv1.ArtifactDamaged, append(damaged, runner)
		} else {
			copies = append(copies, runner)
		}
	}
	for _, runner := range copies {
		if s.Links.Get(runner) != nil {
			state = skerryv1.ArtifactAvailable
			break
		}
		state = skerryv1.ArtifactUnreachable
	}
	return state, copies, damaged
}

func (s *Service) apiVersion(v *raftlogv1.ArtifactVersion) *skerryv1.ArtifactVersion {
	state, copies, damaged := s.stateOf(v)
	return &skerryv1.ArtifactVersion{Recipe: s.recipeStatus(v), Id: v.GetId(), Number: v.GetNumber(), Digest: v.GetDigest(), Size: v.GetSize(), MediaType: v.GetMediaType(), Preview: v.GetPreview(),
		Created: v.GetCreated(), BaseVersionId: v.GetBase(), Runners: copies, DamagedRunners: damaged, State: state, Origin: &skerryv1.ArtifactOrigin{Agent: v.GetAgent(),
			Workspace: v.GetWorkspace(), Runner: DeclaredOn(s.Store.Read(), v), Path: v.GetPath(), Snapshot: v.GetSnapshot()}}
}

// TraceArtifacts adds to a revision the artifact that it is a copy of, and those
// whose versions have its bytes.
func TraceArtifacts(id auth.Identity, view state.Reader, o *skerryv1.FileOrigin) {
	r := o.GetRevision()
	if made := r.GetRevision(); made.GetSourceKind() == "artifact" && r.GetChange() != "kept" {
		o.Artifact = &skerryv1.ArtifactReference{VersionId: made.GetSource()}
		if v := view.ArtifactVersion(made.GetSource()); seesArtifact(id, view, view.Artifact(v.GetArtifact()), v) {
			o.Artifact = reference(view.Artifact(v.GetArtifact()), v)
		}
	}
	if r.GetFile().GetDigest() == "" {
		return
	}
	for _, v := range view.ArtifactsWith(view.Agent(id.Subject).GetProject(), r.GetFile().GetDigest(), lookedVersions) {
		if a := view.Artifact(v.GetArtifact()); seesArtifact(id, view, a, v) && len(o.ArtifactVersions) < shownVersions {
			o.ArtifactVersions = append(o.ArtifactVersions, reference(a, v))
		}
	}
}

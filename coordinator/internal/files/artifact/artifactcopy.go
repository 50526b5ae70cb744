package artifact

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// CopyArtifact implements ArtifactServiceHandler.
func (s *Service) CopyArtifact(ctx context.Context, req *connect.Request[skerryv1.CopyArtifactRequest]) (*connect.Response[skerryv1.CopyArtifactResponse], error) {
	place, err := input.CheckPath("path", req.Msg.GetPath())
	switch {
	case err != nil:
		return nil, err
	case place == "":
		return nil, problem.Invalid("path", "give the destination path", "is empty")
	}
	if mode := req.Msg.GetIfExists(); mode != "" && mode != "error" && mode != "overwrite" {
		return nil, problem.Invalid("ifExists", "use error or overwrite", "unknown value %.64q", mode)
	}
	a, v, err := s.findArtifact(ctx, req.Msg.GetArtifact())
	if err != nil {
		return nil, err
	}
	to, err := s.Router.RouteWrite(ctx, req.Msg.GetWorkspace(), req.Msg)
	if err != nil {
		return nil, err
	}
	if v.GetPreview() == skerryv1.PreviewDirectory && !to.Link.KnowsChains() {
		return nil, routing.TooOld(to.Link, "workspace", "artifacts that are directories")
	}
	source, err := s.Copies.artifactSource(ctx, v, to.Link.Name)
	if err != nil {
		return nil, err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.PlaceArtifactRequest{VersionId: v.GetId(), Tree: v.GetTree(), Source: source, Path: place, IfExists: req.Msg.GetIfExists(), Concurrent: req.Msg.Concurrent},
		to.Link.Artifacts.PlaceArtifact, routing.Repeatable)
	if err != nil {
		return nil, withoutArtifacts(err, to.Link.Name)
	}
	return connect.NewResponse(&skerryv1.CopyArtifactResponse{Artifact: reference(a, v), Workspace: to.Workspace.GetId(), Runner: state.HomeOf(to.Workspace), Path: res.Msg.GetFile().GetPath(),
		Size: cmp.Or(res.Msg.GetFile().GetSize(), v.GetSize()), Digest: cmp.Or(res.Msg.GetFile().GetDigest(), v.GetDigest()), Snapshot: res.Msg.GetSnapshot().GetDigest()}), nil
}

// artifactSource finds a runner from which another reads a version; that one
// itself where it has it.
func (s *Copies) artifactSource(ctx context.Context, v *raftlogv1.ArtifactVersion, to string) (*skerryv1.PullSource, error) {
	if state.HasCopy(v, to) && !s.damaged(v, to) {
		return &skerryv1.PullSource{Runner: to}, nil
	}
	source := &skerryv1.PullSource{}
	err := s.atCopies(ctx, v, func(at routing.Target) error { return s.offer(ctx, v, at, source) })
	if err != nil {
		return nil, fmt.Errorf("find the bytes of %s: %w", v.GetId(), err)
	}
	source.Grant, err = s.Grants.SignGrant(v.GetTree(), source.GetRunner(), to)
	return source, err
}

// offer checks that a runner has a good copy of a version, and puts its name and address into source.
func (s *Copies) offer(ctx context.Context, v *raftlogv1.ArtifactVersion, at routing.Target, source *skerryv1.PullSource) error {
	if d := s.Damage.Of(at.Link.Name, skerryv1.CopyArtifact, v.GetId()); d != nil {
		return problem.New(connect.CodeDataLoss, problem.StoreFailed, "start a runner that has a good copy, or declare the file again", "%s is damaged: %s", nameOf(v), d)
	}
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	res, err := routing.Forward(ctx, at, &skerryv1.OfferArtifactRequest{VersionId: v.GetId()}, at.Link.Artifacts.OfferArtifact, routing.Reads)
	if err == nil {
		source.Runner, source.Peer = at.Link.Name, res.Msg.GetPeer()
	}
	return err
}

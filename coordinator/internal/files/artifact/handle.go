package artifact

import (
	"context"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/mediahandle"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// findToRead resolves a selector or a handle. A handle grants nothing: it finds
// only versions that the caller could read by name.
func (s *Service) findToRead(ctx context.Context, req *skerryv1.ReadArtifactRequest) (*raftlogv1.Artifact, *raftlogv1.ArtifactVersion, error) {
	if req.GetHandle() == "" {
		return s.findArtifact(ctx, req.GetArtifact())
	}
	digest, ok := mediahandle.Digest(req.GetHandle())
	if !ok || req.GetArtifact().GetId()+req.GetArtifact().GetName() != "" {
		return nil, nil, problem.Invalid("handle", "pass only media://sha256- and 64 hexadecimal digits", "is malformed or combined with an artifact")
	}
	view, id := s.Store.Read(), auth.Caller(ctx)
	for _, v := range view.ArtifactsWith(view.Agent(id.Subject).GetProject(), digest, lookedVersions) {
		if a := view.Artifact(v.GetArtifact()); seesArtifact(id, view, a, v) {
			return a, v, nil
		}
	}
	return nil, nil, problem.Missing("handle", "no artifact in the project has this content")
}

package images

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/api/platform"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// copiesStored reports whether a pull means an image that only runners have: one of the caller's, or one with an ID.
// The caller's name hides a registry's, as in a start. There are two exceptions, which ask for the registry's
// newest image: docker pull, and a pull of an allowed name that neither names a place nor accepts a stored image.
func (s Service) copiesStored(ctx context.Context, m *skerryv1.PullImageRequest) bool {
	index, agent, ref := s.Finder.Index, auth.Caller(ctx).Subject, m.GetReference()
	if ref == "" || origin.Of(ctx).Via == origin.Docker {
		return false
	}
	at := index.Locate(agent, ref, s.Finder.Ask(ctx, agent, ref))
	if isID(ref) {
		return at.Image != nil
	}
	isOwn := at.Image.GetAgent() != "" || index.Resolve(agent, ref) != ref
	if !isOwn {
		return false
	}
	refreshes := m.GetRunner() == "" && m.GetPool() == "" && !m.GetIfMissing()
	return !refreshes || len(index.pullers(Location{name: normalized(ref), older: at.older}, auth.Caller(ctx).Allows)) == 0
}

// copyStored brings all of a stored image to the runner of a pull. asked is an architecture, or "".
func (s Service) copyStored(ctx context.Context, m *skerryv1.PullImageRequest, asked string) (*skerryv1.PullImageResponse, error) {
	index, agent, ref := s.Finder.Index, auth.Caller(ctx).Subject, m.GetReference()
	if err := index.CheckReachable(agent, ref); err != nil {
		return nil, inField("reference", err)
	}
	id, at := index.Resolve(agent, ref), s.locate(ctx, agent, ref)
	if at.image() == nil || at.image().incomplete {
		return nil, inField("reference", noWholeImage(ref))
	}
	if has := at.Image.GetArchitecture(); asked != "" && asked != has {
		return nil, problem.Invalid("platform", "leave it out", "the image %.200q is for %s", ref, platform.Name(has))
	}
	anyCopy := &skerryv1.PullImageRequest{Runner: m.GetRunner(), Pool: m.GetPool(), IfMissing: true}
	to, err := s.pullTarget(ctx, anyCopy, at, at.Image.GetArchitecture())
	if err != nil {
		return nil, err
	}
	runner := to.Link.Name
	stored := at.hasWhole(runner)
	if !stored {
		if _, err := s.Supplier.provide(ctx, to, agent, id, at, onRequest); err != nil {
			return nil, err
		}
		s.Namer.RepairAfterCopy(ctx, to, id)
	}
	if err := s.Namer.Align(ctx, to, ref, ""); err != nil {
		return nil, err
	}
	image := s.Finder.Describe(ctx, agent, at.Image.GetId(), runner)
	switch {
	case to.Link.Ended():
		return nil, rpcerr.Unreachable(runner)
	case image == nil || len(image.GetIncompleteOn()) > 0:
		return nil, problem.New(connect.CodeUnavailable, problem.VersionConflict, "repeat the call", "the image %.200q has changed during its copy to runner %q", ref, runner).Retry()
	}
	return &skerryv1.PullImageResponse{Image: image, AlreadyStored: stored && m.GetIfMissing()}, nil
}

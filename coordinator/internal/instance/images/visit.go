package images

import (
	"context"

	"skerry.internal/coordinator/internal/exec/routing"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// provideFromHome brings a registry's image to a visited runner that lacks it, and reports whether it has tried.
// The same address can be another registry on each host, so the tag is resolved where it would be without the visit.
func (s *Supplier) provideFromHome(ctx context.Context, to routing.Target, ref string, at Location) (tried bool, err error) {
	if to.OnlyChecks && s.index.mayPull(at, to.Link.Name) { // the check passes without the image
		return false, nil
	}
	agent := to.Workspace.GetAgent()
	var copyErr error
	if img := at.image(); img != nil && !img.incomplete {
		copyErr = s.provideThrough(ctx, nil, to, agent, ref, at, toStart)
		if copyErr == nil || ctx.Err() != nil {
			return true, copyErr
		}
	}
	home, err := s.finder.Router.Router.Reach(&raftlogv1.Workspace{Agent: agent, Runner: to.ImageHome})
	if err != nil {
		return false, err
	}
	pullers := []string{to.ImageHome}
	if !s.index.mayPull(at, to.ImageHome) {
		pullers = s.pullersFor(ctx, home, at)
	}
	if len(pullers) == 0 { // the runner refuses an image that nobody may pull
		return false, copyErr
	}
	return true, s.provideThrough(ctx, pullers, to, agent, ref, at, toStart)
}

// markHomes marks the failure of a pull that was made in the place of a visited runner.
func markHomes(to routing.Target, err error) error {
	if to.ImageHome == "" {
		return err
	}
	return routing.HomePullError{Err: err}
}

package images

import (
	"context"

	"skerry.internal/coordinator/internal/exec/routing"
)

// MayObtain reports whether Ensure could bring an agent's image to a runner: another runner has it, may have it,
// or may pull it. It copies and pulls nothing. at is a result of For.
func (s *Supplier) MayObtain(ctx context.Context, to routing.Target, ref string, at Location) bool {
	named := s.index.resolve(to.Workspace.GetAgent(), normalized(ref)) != nil
	return named || at.Image != nil || len(s.pullersFor(ctx, to, at)) > 0
}

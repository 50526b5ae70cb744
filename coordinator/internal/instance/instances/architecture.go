package instances

import (
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
)

// probeWait is how long a runner gets to refuse an image, for which it needs only the manifest.
const probeWait = 3 * time.Second

// withArchitecture finds an architecture for an image that no runner has. It asks
// the preferred runner, and drops that runner's architecture if the image lacks it.
func (s *Scheduler) withArchitecture(ctx context.Context, image string, able []host) []host {
	for len(able) > 0 {
		first := able[0]
		same := func(h host) bool { return h.Architecture() == first.Architecture() }
		others := slices.DeleteFunc(slices.Clone(able), same)
		if len(others) == 0 {
			break
		}
		if !s.refusesImage(ctx, first.Name, image) {
			return slices.DeleteFunc(able, func(h host) bool { return !same(h) })
		}
		able = others
	}
	return able
}

func (s *Scheduler) refusesImage(ctx context.Context, runner, image string) bool {
	agent := auth.Caller(ctx).Subject
	to, err := s.Router.Reach(agent, runner, "runner")
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	defer s.Images.Forget(agent) // an older runner may have pulled it
	return s.Images.Supplier.Refuses(ctx, to, image)
}

package instances

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/instance/images"
	"skerry.internal/internal/api/platform"
)

// probeWait is how long a runner gets to refuse an image, for which it needs only the manifest.
const probeWait = 3 * time.Second

// surveyWait is how long a start waits for the variants of a tag, if they decide whether it is emulated.
const surveyWait = 20 * time.Second

// kind is equal for runners that run the same images in the same way.
func (h host) kind() string { return strings.Join(platform.RunBy(h.Instances.GetSummary()), " ") }

func (h host) emulates() bool { return len(h.Instances.GetSummary().GetEmulates()) > 0 }

// fixed returns the instance's architecture, or "" if that depends on its runner.
func (n need) fixed() string {
	if n.image.Pullable {
		return n.Architecture
	}
	return cmp.Or(n.image.Image.GetArchitecture(), n.Architecture)
}

// variant returns the architecture that the instance would have on a runner, as far as that is known.
func (n need) variant(h host) string {
	if fixed := n.fixed(); fixed != "" || !h.emulates() {
		return cmp.Or(fixed, h.Architecture())
	}
	return platform.Choose(platform.RunBy(h.Instances.GetSummary()), n.image.Variants)
}

// native reports whether a runner is known to need no emulation.
func (n need) native(h host) bool {
	if fixed := n.fixed(); fixed != "" {
		return fixed == h.Architecture()
	}
	return n.image.Has(h.Architecture()) || slices.Contains(n.image.Variants, h.Architecture())
}

// ready is native for a variant that does not depend on a further response of the registry.
func (n need) ready(h host) bool { return n.native(h) && n.image.Has(h.Architecture()) }

// emulated reports whether a runner is known to need it.
func (n need) emulated(h host) bool { return n.variant(h) != h.Architecture() }

// mayEmulate reports whether a runner can be chosen only after all others were considered.
func (q *search) mayEmulate(h host) bool {
	return h.emulates() && (q.image != "" || q.Architecture != "") && !q.native(h)
}

// survey asks the registry for a tag's variants, if they decide between runners of which some emulate.
// It reports whether it has learned them.
func (s *Scheduler) survey(ctx context.Context, q *search, able []host) bool {
	at, i := q.need.image, slices.IndexFunc(able, q.mayEmulate)
	if i < 0 || !at.Pullable || len(at.Variants) > 0 || q.Architecture != "" ||
		!slices.ContainsFunc(able, func(h host) bool { return h.kind() != able[i].kind() }) {
		return false
	}
	to, err := s.Router.Reach(auth.Caller(ctx).Subject, able[i].Name, "runner")
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, surveyWait)
	defer cancel()
	at, _ = s.Images.Supplier.Preview(ctx, to, at, images.Wanted(to, "")) // the runner that is chosen reports a failure
	q.need.image.Variants = at.Variants
	return len(at.Variants) > 0
}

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

package instances

import (
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/instance/images"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// sampleFrom is the number of connected runners from which a start compares a sample.
	sampleFrom = 32
	// randomRunners is how many permanent runners, and how many pilots, it has besides those near the image.
	randomRunners = 8
	// sampleAttempts limits the runners of a sample that a start tries.
	sampleAttempts = 3
	// minPreviewWait is how long a start that does not wait for its instance waits for a manifest.
	minPreviewWait = 250 * time.Millisecond
)

// runOnSample tries the best of a few runners. With next, all must be considered.
func (s *Scheduler) runOnSample(ctx context.Context, q *search, try func(runner string) error) (next bool, err error) {
	if q.named != "" || s.Links.Count() < sampleFrom {
		return true, nil
	}
	if err := s.locate(ctx, q, nil); err != nil {
		return false, err
	}
	names := slices.Concat(s.Images.Index.Near(q.need.image), s.Links.Sample(randomRunners, false), s.Links.Sample(randomRunners, true))
	d, err := s.decide(ctx, q, names)
	if err != nil {
		return false, err
	}
	good := slices.DeleteFunc(d.able, func(h host) bool {
		return h.full() || h.Devices[skerryv1.DeviceNPU].Free < q.chips || h.tooOld || q.refused ||
			q.need.image.Image.GetArchitecture() != "" && !q.ready(h) || q.mayEmulate(h)
	})
	return tryEach(good[:min(len(good), sampleAttempts)], try)
}

func (s *Scheduler) everyRunner(q *search) (names []string) {
	if q.named != "" {
		return []string{q.named}
	}
	for _, r := range s.Store.Read().Runners() {
		names = append(names, r.GetName())
	}
	return names
}

// locate looks the image up for some runners.
func (s *Scheduler) locate(ctx context.Context, q *search, runners []string) error {
	if q.image == "" || s.Links.Count() < 2 && q.pooled == nil { // a single runner needs no lookup
		return nil
	}
	at, err := s.Images.locate(ctx, auth.Caller(ctx).Subject, q.image, runners...)
	if at.Image != nil || !q.previewed {
		q.need.image = at
	}
	return err
}

// decide orders some runners. For an image that no runner has, it adds some that have its layers.
func (s *Scheduler) decide(ctx context.Context, q *search, names []string) (decision, error) {
	if err := s.locate(ctx, q, names); err != nil {
		return decision{}, err
	}
	d := place(s.hosts(ctx, q, names), q.need)
	if s.survey(ctx, q, d.able) {
		return place(s.hosts(ctx, q, names), q.need), nil
	}
	if q.image == "" || q.need.image.Image != nil {
		return d, nil
	}
	suited := s.withArchitecture(ctx, q.image, slices.Clone(d.able))
	if len(suited) < len(d.able) {
		d.keep(func(h host) bool {
			return slices.ContainsFunc(suited, func(other host) bool { return other.Architecture() == h.Architecture() })
		})
	}
	if len(d.able) == 0 || len(d.able) == 1 && (q.named != "" || s.Links.Count() < sampleFrom) || !s.preview(ctx, q, d.able[0].Name) {
		return d, nil
	}
	architecture := d.able[0].Architecture()
	d = place(s.hosts(ctx, q, append(names, s.Images.Index.Near(q.need.image)...)), q.need)
	d.keep(func(h host) bool { return h.Architecture() == architecture })
	return d, nil
}

// preview fetches the image's manifest, once for a search, and reports whether it has succeeded in time.
func (s *Scheduler) preview(ctx context.Context, q *search, runner string) bool {
	to, err := s.Router.Reach(auth.Caller(ctx).Subject, runner, "runner")
	if err != nil || q.previewed || !q.need.image.Pullable {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, min(max(time.Until(q.until), minPreviewWait), probeWait))
	defer cancel()
	q.need.image, err = s.Images.Supplier.Preview(ctx, to, q.need.image, images.Wanted(to, q.Architecture))
	q.previewed, q.refused = true, problem.Of(err).GetReason() == problem.Unsupported
	return err == nil
}

// hosts adds what the order of candidates depends on.
func (s *Scheduler) hosts(ctx context.Context, q *search, names []string) []host {
	hosts := s.candidates(ctx, q, slices.Compact(slices.Sorted(slices.Values(names))))
	for i := range hosts {
		h := &hosts[i]
		if l := s.Links.Get(h.Name); l != nil {
			h.live, h.memoryFree = l.Census.Live(), l.Inventory().Room.GetMemoryFree()
			h.live += uint32(l.Census.AwaitingImage.Load()) // or all starts during a copy would choose its runner
			h.refuses = s.Turns.Refuses(h.Name)
			h.lacks = s.Images.Index.Lacks(q.need.image, h.Name, q.variant(*h))
			h.borrows = s.Images.Index.Borrows(q.need.image, h.Name, q.variant(*h), h.lacks)
			h.tooOld = !l.ReadsLayerTrees() && q.need.image.NeedsLayerTrees(h.Name, h.Architecture())
		}
	}
	return hosts
}

// candidates describes those of some runners that a search considers.
func (s *Scheduler) candidates(ctx context.Context, q *search, names []string) []host {
	var pilots map[string]time.Duration
	if q.pooled != nil {
		pilots = s.Pools.Pilots(ctx, q.pooled, names)
	}
	hosts := make([]host, 0, len(names))
	for _, r := range s.Placer.Describe(s.Store.Read(), auth.Caller(ctx).Subject, names) {
		if q.poolOnly && !r.Pilot {
			continue
		}
		left, accepts := pilots[r.Name]
		h := host{Host: fit.Host{Runner: r, Pooled: r.Pilot && (q.named != "" || accepts), Longest: left}}
		if q.mounts && r.Schedule == skerryv1.RunnerCordoned { // its workspaces stay usable
			h.Schedule = ""
		}
		if l := s.Links.Get(r.Name); l != nil {
			h.Instances, h.Gangs = l.Census.Report(), l.Inventory().Gangs
		}
		hosts = append(hosts, h)
	}
	return hosts
}

package imagestore

import (
	"context"
	"errors"
	"time"

	"skerry.internal/internal/pause"
)

const maintainEvery = 30 * time.Second

// Start begins eviction and conversion. All images in use must be held by then.
func (s *Store) Start() {
	s.started.Store(true)
	for _, t := range s.trees.all() {
		if t.linksIntoLayers() { // before an instance holds its image
			s.Maintain()
		}
	}
	s.tasks.Go(func() {
		for {
			select {
			case <-s.life.Done():
				return
			case <-s.wake:
			}
			s.catalog.readAgain(s.life)
			s.report("image eviction failed", s.evict(s.life, time.Now()))
		}
	})
	s.tasks.Go(func() {
		for pause.For(s.life, maintainEvery) {
			s.report("images not measured", s.measure(s.life))
			s.Maintain()
			s.report("unpacked layers not synced", s.trees.sync())
			s.report("old builds not removed", s.Builds.Sweep())
		}
	})
	s.tasks.Go(func() {
		c := converter{store: s, kept: map[Layer]bool{}}
		for pause.For(s.life, maintainEvery) {
			s.report("layers not converted", c.run(s.life))
		}
	})
}

func (s *Store) report(what string, err error) {
	if err != nil && s.life.Err() == nil {
		s.log.Error(what, "err", err)
	}
}

// Maintain requests an eviction, and another attempt to read damaged images. It does not wait.
func (s *Store) Maintain() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// admit is Config.Admit, but evicts what it can before it refuses.
func (s *Store) admit(ctx context.Context, agent string) error {
	refusal := s.cfg.Admit(ctx, agent)
	if refusal == nil || !s.started.Load() || !s.cfg.LowOnSpace(ctx) {
		return refusal
	}
	s.report("image eviction failed", s.evict(s.life, time.Now())) //nolint:contextcheck // a removal must not stop halfway
	if s.cfg.Admit(ctx, agent) == nil {
		return nil
	}
	err := s.evictUsed(ctx)
	if s.unreclaimed.Swap(false) {
		err = errors.Join(err, s.cfg.Reclaim(ctx))
	}
	s.report("the space of evicted images is not free yet", err)
	return s.cfg.Admit(ctx, agent)
}

// grew requests an eviction for each twentieth of the cache that is written, and sooner if space is low.
func (s *Store) grew(ctx context.Context, bytes int64) {
	const whenLow = 32 << 20
	grown, limit := s.grown.Add(bytes), s.cfg.Settings().CacheBytes
	if limit > 0 && grown > limit/20 || grown > whenLow && s.cfg.LowOnSpace(ctx) {
		s.grown.Store(0)
		s.Maintain()
	}
}

// freeSpace follows a deletion. It collects garbage only if somebody may be waiting for the space.
func (s *Store) freeSpace(ctx context.Context) {
	low := s.cfg.LowOnSpace(ctx)
	err := s.removeOrphans(s.life)
	if err == nil && low {
		err = s.cfg.Reclaim(ctx)
	}
	if err != nil && ctx.Err() == nil {
		s.log.WarnContext(ctx, "the space of a deleted image is not free yet", "err", err)
	}
}

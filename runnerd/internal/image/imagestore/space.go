package imagestore

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/opencontainers/go-digest"

	"skerry.internal/internal/base/pause"
)

const (
	// watchEvery is short, because the runner stops writers that are about to fill the disk.
	watchEvery = 250 * time.Millisecond
	// With enough space, garbage of collectFrom bytes is collected after collectAfter, in at most 1/collectPause of the time.
	collectFrom, collectAfter, collectPause = 16 << 20, time.Minute, 50
)

// Space deletes images, and frees the space of those that nothing needs.
type Space struct {
	evictor *evictor
	catalog *catalog
	// turn is held for a collection, and for all of Free.
	turn chan struct{}
	// exhaustedAt is catalog.releases as it was when Watch last freed too little for new work.
	exhaustedAt atomic.Int64
}

func newSpace(v *evictor) *Space {
	return &Space{evictor: v, catalog: v.catalog, turn: make(chan struct{}, 1)}
}

func (s *Space) awaitTurn(ctx context.Context) (done func(), _ error) {
	select {
	case s.turn <- struct{}{}:
		return func() { <-s.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// source is one kind of space that can be freed.
type source struct {
	match func(*image) bool
	// treesOnly keeps the stored images.
	treesOnly bool
}

// cheapSources cannot break a build, and need no download of an image that its user has kept.
func cheapSources() []source {
	return []source{
		{match: func(img *image) bool { return img.Deleted || img.isDiscarded() }},
		{match: func(img *image) bool { return img.used.ended.Load() || time.Since(img.lastUsed()) > grace }, treesOnly: true},
	}
}

func (s *Space) allSources() []source {
	pulled := func(img *image) bool {
		return img.Agent == "" && (img.used.ended.Load() || time.Since(img.lastUsed()) > grace)
	}
	return append(cheapSources(), source{match: s.isIdleStep}, source{match: pulled})
}

// isIdleStep also finds the steps of failed builds, and of stages that are not an image's parents.
func (s *Space) isIdleStep(img *image) bool {
	if img.outlivedContainer() {
		return true
	}
	if !img.isStep() {
		return false
	}
	return time.Since(img.lastUsed()) > grace || img.lastUsed().Before(s.catalog.usage.lastBuilt(img.Agent))
}

// Free evicts and collects garbage until enough returns true, and reports whether it has.
// It keeps every image that is in use, or that an agent has named.
func (s *Space) Free(ctx context.Context, enough func() bool) bool {
	return s.free(ctx, s.allSources(), enough)
}

func (s *Space) free(ctx context.Context, sources []source, enough func() bool) bool {
	v := s.evictor
	if !v.started.Load() {
		return false
	}
	waits := len(s.turn) > 0
	done, err := s.awaitTurn(ctx)
	if err != nil {
		return false
	}
	defer done()
	if waits && enough() {
		return true
	}
	freed := v.trees.freed.Load()
	helped := func() bool { // enough can be slow, so it follows only a change
		before := freed
		freed = v.trees.freed.Load()
		return freed > before && enough() || s.collectAny(ctx) && enough()
	}
	v.report("image eviction failed", v.evict(v.life, time.Now())) //nolint:contextcheck // see life
	if helped() {
		return true
	}
	for _, from := range sources {
		for ctx.Err() == nil && s.evictOlderHalf(from) {
			if helped() {
				return true
			}
		}
	}
	return false
}

// collectAny reports whether there may have been garbage. The caller has the turn.
func (s *Space) collectAny(ctx context.Context) bool {
	if !s.catalog.garbage.mayExist() {
		return false
	}
	if _, err := s.catalog.garbage.collect(ctx, s.evictor.cfg.Reclaim); ctx.Err() == nil {
		s.evictor.report("the space of removed images is not free yet", err)
	}
	return true
}

// evictOlderHalf reports whether it has removed anything. It continues beyond the half until it has.
func (s *Space) evictOlderHalf(from source) bool {
	v := s.evictor
	v.evicting.Lock()
	defer v.evicting.Unlock()
	e := v.newEviction()
	found, remove := e.worthDropping(from.match), e.drop
	if from.treesOnly {
		found, remove = e.unused(from.match), e.pack
	}
	before := e.cached()
	for i, img := range found {
		if 2*i >= len(found) && e.cached() < before {
			break
		}
		v.report("image eviction failed", remove(v.life, img))
	}
	return e.cached() < before
}

// unused returns the matching images that nothing holds, least recently used first.
func (e eviction) unused(match func(*image) bool) []*image {
	return slices.DeleteFunc(slices.Clone(e.images), func(img *image) bool { return e.by.holds.has(img.id) || !match(img) })
}

// worthDropping is unused without the images whose layers would all stay for others.
func (e eviction) worthDropping(match func(*image) bool) []*image {
	kept := map[digest.Digest]bool{}
	for _, img := range e.images {
		if e.by.keeps(img) {
			for _, d := range img.layers {
				kept[d] = true
			}
		}
	}
	return e.unused(func(img *image) bool {
		return match(img) && slices.ContainsFunc(img.layers, func(d digest.Digest) bool { return !kept[d] })
	})
}

func (e eviction) dropAll(images []*image) (err error) {
	for _, img := range images {
		err = errors.Join(err, e.drop(e.by.life, img))
	}
	return err
}

// Exhausted is false while Watch may still end a shortage.
func (s *Space) Exhausted() bool { return s.exhaustedAt.Load() == s.catalog.releases.Load() }

// Watch frees space without waiting for a call, until ctx ends. full reports whether the runner is beyond a limit.
func (s *Space) Watch(ctx context.Context, full func() bool) {
	var stillLowAt int64
	var nextCollection time.Time
	low := func() bool { return s.evictor.cfg.LowOnSpace(ctx) }
	for pause.For(ctx, watchEvery) {
		releases, began := s.catalog.releases.Load(), time.Now()
		switch garbage, since := s.catalog.garbage.size(); {
		case !s.evictor.started.Load():
		case !s.Exhausted() && full():
			if !s.Free(ctx, func() bool { return !full() }) {
				s.exhaustedAt.Store(releases)
			}
		case releases != stillLowAt && low():
			if !s.free(ctx, cheapSources(), func() bool { return !low() }) {
				stillLowAt = releases
			}
		case garbage >= collectFrom && began.Sub(since) > collectAfter && began.After(nextCollection):
			if done, err := s.awaitTurn(ctx); err == nil {
				s.collectAny(ctx)
				done()
			}
			nextCollection = began.Add(collectPause * time.Since(began))
		}
	}
}

package imagestore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// grace protects an image between its snapshot or copy and its first use.
	grace = 5 * time.Minute
	// saveUseAfter is how stale the stored time of last use may be.
	saveUseAfter = time.Hour
	// keepSpools is how long a failed pull can be resumed.
	keepSpools = 24 * time.Hour
)

// evict removes what is deleted or too old, and then the least recently used while the cache
// is over its limit or the disk is low. An agent's named image loses only its unpacked trees.
func (s *Store) evict(ctx context.Context, now time.Time) error {
	s.evicting.Lock()
	defer s.evicting.Unlock()
	errs := []error{s.removeOrphans(ctx), s.trees.sweepPools()}
	e, after := s.newEviction(), s.cfg.Settings().EvictAfter
	var packable, droppable []*image
	for _, img := range e.images {
		switch idle := now.Sub(img.lastUsed()); {
		case s.holds.has(img.id):
			img.touch()
		case img.Deleted, after > 0 && idle > after:
			errs = append(errs, e.drop(ctx, img))
		case idle > grace && img.evictable():
			droppable = append(droppable, img)
			fallthrough
		case idle > grace, img.Agent == "", img.used.ended.Load():
			packable = append(packable, img)
		}
		if img.lastUsed().Sub(img.Used) > saveUseAfter {
			errs = append(errs, s.catalog.saveUse(ctx, img))
		}
	}
	errs = append(errs, e.shrink(ctx, now, packable, droppable), s.evictSpools(ctx, e.census, now, now))
	return errors.Join(errs...)
}

// evictUsed is the last resort on a full disk. It drops the older half of the registries' images
// whose use has ended, however recently.
func (s *Store) evictUsed(ctx context.Context) (err error) {
	s.evicting.Lock()
	defer s.evicting.Unlock()
	e := s.newEviction()
	used := slices.DeleteFunc(e.images, func(img *image) bool { return img.Agent != "" || !img.used.ended.Load() || s.holds.has(img.id) })
	for _, img := range used[:(len(used)+1)/2] {
		err = errors.Join(err, e.drop(ctx, img))
	}
	return err
}

// eviction keeps a census current while it removes images and trees.
type eviction struct {
	*census
	store  *Store
	packed map[*image]bool
}

func (s *Store) newEviction() eviction { return eviction{s.census(), s, map[*image]bool{}} }

func (s *Store) pressed(ctx context.Context, c *census) bool {
	limit := s.cfg.Settings().CacheBytes
	return limit > 0 && c.cached() > limit || s.cfg.LowOnSpace(ctx)
}

// shrink takes from the larger part of the cache, so that an image, which is small and needs a
// download, usually outlasts its unpacked layers.
func (e eviction) shrink(ctx context.Context, now time.Time, packable, droppable []*image) (err error) {
	for len(packable)+len(droppable) > 0 {
		queue, remove := &packable, e.pack
		if len(packable) == 0 || len(droppable) > 0 && e.stored > e.unpacked {
			queue, remove = &droppable, e.drop
		}
		img := (*queue)[0]
		*queue = (*queue)[1:]
		err = errors.Join(err, e.store.evictSpools(ctx, e.census, now, img.lastUsed()))
		if !e.store.pressed(ctx, e.census) {
			break
		}
		err = errors.Join(err, remove(ctx, img))
	}
	return err
}

// drop removes an image, or only the trees of one that is not evictable.
func (e eviction) drop(ctx context.Context, img *image) error {
	s := e.store
	if img.evictable() {
		if dropped, err := s.catalog.evict(ctx, img); !dropped {
			return err
		}
		s.unreclaimed.Store(true)
		s.metrics.evictions.WithLabelValues("image").Inc()
		for d, b := range img.blobs {
			e.users[d]--
			if e.users[d] == 0 {
				e.stored -= s.footprint(b)
			}
		}
	}
	return e.pack(ctx, img)
}

// pack removes the trees that only this image still keeps.
func (e eviction) pack(ctx context.Context, img *image) (err error) {
	if e.packed[img] {
		return nil
	}
	e.packed[img] = true
	for d := range img.blobs {
		e.unpackers[d]--
		if e.unpackers[d] == 0 {
			err = errors.Join(err, e.store.evictTrees(e.census, d))
		}
	}
	return errors.Join(err, e.store.trees.emptyTrash(ctx))
}

// evictSpools is evict for what failed pulls left up to the time until.
func (s *Store) evictSpools(ctx context.Context, c *census, now, until time.Time) error {
	for len(c.spools) > 0 && !c.spools[0].used.After(until) {
		spool := c.spools[0]
		c.spools = c.spools[1:]
		unwanted := now.Sub(spool.used) > keepSpools || s.pressed(ctx, c) && (spool.bytes > 0 || now.Sub(spool.used) > grace)
		if !unwanted || s.holds.has(spool.name()) || !s.spools.remove(spool.spoolKey) {
			continue
		}
		c.unpacked -= spool.bytes
		c.users[spool.digest]--
		if c.users[spool.digest] > 0 {
			continue
		}
		if err := s.evictTrees(c, spool.digest); err != nil {
			return err
		}
		if err := s.trees.emptyTrash(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) evictTrees(c *census, subject digest.Digest) error {
	if s.catalog.holdsUnknownLayers() {
		return nil
	}
	for _, dir := range c.trees[subject] {
		if gone, err := s.trees.evict(dir); err != nil {
			return err
		} else if gone {
			c.unpacked -= c.sizes[dir]
			s.metrics.evictions.WithLabelValues("tree").Inc()
		}
	}
	return nil
}

// removeOrphans removes the trees that belong to no image, and those that are no longer used.
func (s *Store) removeOrphans(ctx context.Context) (err error) {
	for dir, t := range s.trees.all() {
		if t.linksIntoLayers() && !s.catalog.holdsUnknownLayers() {
			_, evictErr := s.trees.evict(dir)
			err = errors.Join(err, evictErr)
		}
	}
	c := s.census()
	for subject := range c.trees {
		if c.users[subject] == 0 {
			err = errors.Join(err, s.evictTrees(c, subject))
		}
	}
	return errors.Join(err, s.trees.emptyTrash(ctx))
}

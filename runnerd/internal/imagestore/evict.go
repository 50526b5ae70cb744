package imagestore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	maintainEvery = 30 * time.Second
	// grace protects an image between its snapshot or copy and its first use.
	grace = 5 * time.Minute
	// saveUseAfter is how stale the stored time of last use may be.
	saveUseAfter = time.Hour
	// keepSpools is how long a failed pull can be resumed.
	keepSpools = 24 * time.Hour
)

// Start begins eviction. All images in use must be held by then.
func (s *Store) Start() {
	for _, t := range s.trees.all() {
		if t.linksIntoLayers() { // before an instance holds its image
			s.Maintain()
		}
	}
	s.tasks.Go(func() {
		tick := time.NewTicker(maintainEvery)
		defer tick.Stop()
		for {
			select {
			case <-s.life.Done():
				return
			case <-tick.C:
			case <-s.wake:
			}
			s.catalog.readAgain(s.life)
			if err := errors.Join(s.evict(s.life, time.Now()), s.trees.sync()); err != nil && s.life.Err() == nil {
				s.log.Error("image eviction failed", "err", err)
			}
			if err := s.Builds.Sweep(); err != nil {
				s.log.Error("old builds not removed", "err", err)
			}
		}
	})
}

// Maintain requests an eviction, and another attempt to read damaged images. It does not wait.
func (s *Store) Maintain() {
	select {
	case s.wake <- struct{}{}:
	default:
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

// census is what the images need at one moment.
type census struct {
	// images are sorted by last use, oldest first.
	images []*image
	// spools are those that failed pulls have left, oldest first.
	spools []spoolUse
	// users counts the images and spools that keep each blob, and unpackers those that keep its tree.
	users, unpackers map[digest.Digest]int
	// trees has the directories that were made of each layer or image.
	trees map[digest.Digest][]string
	sizes map[string]int64
	// cached is the size of what can be evicted.
	cached int64
}

func (s *Store) census() *census {
	c := &census{users: map[digest.Digest]int{}, unpackers: map[digest.Digest]int{}, trees: map[digest.Digest][]string{}, sizes: map[string]int64{}}
	for dir, t := range s.trees.all() {
		subject := digest.Digest(t.subject())
		if c.trees[subject], c.sizes[dir] = append(c.trees[subject], dir), t.Size.Bytes; !s.holds.has(t.subject()) {
			c.cached += t.Size.Bytes
		}
	}
	for _, spool := range s.spools.all() {
		c.users[spool.digest]++
		if !s.holds.has(spool.name()) {
			c.spools = append(c.spools, spool)
			c.cached += spool.bytes
		}
	}
	c.images = s.catalog.all()
	slices.SortFunc(c.images, func(a, b *image) int { return a.lastUsed().Compare(b.lastUsed()) })
	loose, kept := map[digest.Digest]int64{}, map[digest.Digest]bool{}
	for _, img := range c.images {
		keep := !img.evictable() || s.holds.has(img.id)
		for d, blob := range img.blobs {
			c.users[d]++
			c.unpackers[d]++
			loose[d], kept[d] = blob.Size, kept[d] || keep
		}
	}
	for d, size := range loose {
		if !kept[d] {
			c.cached += size
		}
	}
	return c
}

// evict removes what is deleted or too old, and then the least recently used while the cache
// is over its limit or the disk is low. An agent's named image loses only its unpacked trees.
func (s *Store) evict(ctx context.Context, now time.Time) error {
	errs := []error{s.removeOrphans(ctx)}
	c, limits := s.census(), s.cfg.Settings()
	for _, img := range c.images {
		if s.holds.has(img.id) {
			img.touch()
		}
		if !s.holds.has(img.id) {
			errs = append(errs, s.evictSpools(ctx, c, now, img.lastUsed()))
		}
		idle := now.Sub(img.lastUsed())
		switch {
		case s.holds.has(img.id):
		case img.Deleted, limits.EvictAfter > 0 && idle > limits.EvictAfter,
			idle > grace && (limits.CacheBytes > 0 && c.cached > limits.CacheBytes || s.cfg.LowOnSpace(ctx)):
			errs = append(errs, s.evictImage(ctx, c, img), s.trees.emptyTrash(ctx))
		}
		if img.lastUsed().Sub(img.Used) > saveUseAfter {
			errs = append(errs, s.catalog.saveUse(ctx, img))
		}
	}
	errs = append(errs, s.evictSpools(ctx, c, now, now))
	return errors.Join(errs...)
}

// evictSpools is evict for what failed pulls left up to the time until.
func (s *Store) evictSpools(ctx context.Context, c *census, now, until time.Time) error {
	limit := s.cfg.Settings().CacheBytes
	for len(c.spools) > 0 && !c.spools[0].used.After(until) {
		spool := c.spools[0]
		c.spools = c.spools[1:]
		unwanted := now.Sub(spool.used) > keepSpools || limit > 0 && c.cached > limit || s.cfg.LowOnSpace(ctx)
		if !unwanted || s.holds.has(spool.name()) || !s.spools.remove(spool.spoolKey) {
			continue
		}
		c.cached -= spool.bytes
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

func (s *Store) evictImage(ctx context.Context, c *census, img *image) (err error) {
	dropped := false
	if img.evictable() {
		if dropped, err = s.catalog.evict(ctx, img); !dropped {
			return err
		}
		s.metrics.evictions.WithLabelValues("image").Inc()
	}
	for d, blob := range img.blobs {
		if dropped {
			if c.users[d]--; c.users[d] == 0 {
				c.cached -= blob.Size
			}
		}
		if c.unpackers[d]--; c.unpackers[d] == 0 {
			err = errors.Join(err, s.evictTrees(c, d))
		}
	}
	return err
}

func (s *Store) evictTrees(c *census, subject digest.Digest) error {
	if s.catalog.holdsUnknownLayers() {
		return nil
	}
	for _, dir := range c.trees[subject] {
		if gone, err := s.trees.evict(dir); err != nil {
			return err
		} else if gone {
			c.cached -= c.sizes[dir]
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

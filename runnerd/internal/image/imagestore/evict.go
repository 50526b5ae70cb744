package imagestore

import (
	"context"
	"errors"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// grace protects an image between its snapshot or copy and its first use.
	grace = 5 * time.Minute
	// saveUseAfter is how stale a record's time of last use may be.
	saveUseAfter = time.Hour
	// keepSpools is how long a failed pull can be resumed.
	keepSpools = 24 * time.Hour
)

// evict removes what is deleted or too old, and then the least recently used while the cache
// is over its limit or the disk is low. An agent's named image loses only its unpacked trees.
func (v *evictor) evict(ctx context.Context, now time.Time) error {
	v.evicting.Lock()
	defer v.evicting.Unlock()
	errs := []error{v.removeOrphans(ctx), v.trees.sweepPools()}
	e, after := v.newEviction(), v.cfg.Settings().EvictAfter
	var packable, droppable []*image
	for _, img := range e.images {
		switch idle := now.Sub(img.lastUsed()); {
		case v.holds.has(img.id):
			img.touch()
			v.catalog.usage.save(img)
		case img.Deleted, after > 0 && idle > after:
			errs = append(errs, e.drop(ctx, img))
		case img.isDiscarded():
			errs = append(errs, e.pack(ctx, img))
			droppable = append(droppable, img)
		case idle > grace && img.evictable():
			droppable = append(droppable, img)
			fallthrough
		case idle > grace, img.Agent == "", img.used.ended.Load():
			packable = append(packable, img)
		}
		if img.lastUsed().Sub(img.Used) > saveUseAfter || img.SoleUser != img.soleUser() {
			errs = append(errs, v.catalog.saveUse(ctx, img))
		}
	}
	errs = append(errs, e.shrink(ctx, now, packable, droppable), v.evictSpools(ctx, e.census, now, now), v.catalog.compactUsage())
	return errors.Join(errs...)
}

// eviction keeps a census current while it removes images and trees.
type eviction struct {
	*census
	by     *evictor
	packed map[*image]bool
}

func (v *evictor) newEviction() eviction { return eviction{v.census(), v, map[*image]bool{}} }

func (v *evictor) pressed(ctx context.Context, c *census) bool {
	limit := v.cfg.Settings().CacheBytes
	return limit > 0 && c.cached() > limit || v.cfg.LowOnSpace(ctx)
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
		err = errors.Join(err, e.by.evictSpools(ctx, e.census, now, img.lastUsed()))
		if !e.by.pressed(ctx, e.census) {
			break
		}
		err = errors.Join(err, remove(ctx, img))
	}
	return err
}

// drop removes an image, or only the trees of one that is not evictable.
func (e eviction) drop(ctx context.Context, img *image) error {
	v := e.by
	if img.evictable() {
		if dropped, err := v.catalog.evict(ctx, img); !dropped {
			return err
		}
		v.metrics.evictions.WithLabelValues("image").Inc()
		for d, b := range img.blobs {
			e.users[d]--
			if e.users[d] == 0 {
				e.stored -= v.footprint(b)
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
			err = errors.Join(err, e.by.evictTrees(e.census, d))
		}
	}
	return errors.Join(err, e.by.trees.emptyTrash(ctx))
}

// evictSpools is evict for what failed pulls left up to the time until.
func (v *evictor) evictSpools(ctx context.Context, c *census, now, until time.Time) error {
	for len(c.spools) > 0 && !c.spools[0].used.After(until) {
		spool := c.spools[0]
		c.spools = c.spools[1:]
		unwanted := now.Sub(spool.used) > keepSpools || v.pressed(ctx, c) && (spool.bytes > 0 || now.Sub(spool.used) > grace)
		if !unwanted || v.holds.has(spool.name()) || !v.spools.remove(spool.spoolKey) {
			continue
		}
		c.unpacked -= spool.bytes
		c.users[spool.digest]--
		if c.users[spool.digest] > 0 {
			continue
		}
		if err := v.evictTrees(c, spool.digest); err != nil {
			return err
		}
		if err := v.trees.emptyTrash(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (v *evictor) evictTrees(c *census, subject digest.Digest) error {
	if v.catalog.holdsUnknownLayers() {
		return nil
	}
	for _, dir := range c.trees[subject] {
		if gone, err := v.trees.evict(dir); err != nil {
			return err
		} else if gone {
			c.unpacked -= c.sizes[dir]
			v.metrics.evictions.WithLabelValues("tree").Inc()
		}
	}
	return nil
}

// removeOrphans removes the trees that belong to no image, and those that are no longer used.
func (v *evictor) removeOrphans(ctx context.Context) (err error) {
	for dir, t := range v.trees.all() {
		if (t.linksIntoLayers() || t.retired() || isSpentIndex(dir)) && !v.catalog.holdsUnknownLayers() {
			_, evictErr := v.trees.evict(dir)
			err = errors.Join(err, evictErr)
		}
	}
	c := v.census()
	for subject := range c.trees {
		if c.users[subject] == 0 {
			err = errors.Join(err, v.evictTrees(c, subject))
		}
	}
	return errors.Join(err, v.trees.emptyTrash(ctx))
}

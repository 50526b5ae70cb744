package imagestore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/opencontainers/go-digest"

	"skerry.internal/cas"
)

// census is what the images need at one moment.
type census struct {
	// images are sorted by last use, oldest first.
	images []*image
	// spools are those that failed pulls have left, oldest first.
	spools []spoolUse
	// users counts the images and spools that keep each blob, and unpackers the images that keep its tree.
	users, unpackers map[digest.Digest]int
	// trees has the directories that were made of each layer or image.
	trees map[digest.Digest][]string
	sizes map[string]int64
	// stored and unpacked are the sizes of what can be evicted, in the CAS and outside it.
	stored, unpacked int64
}

func (c *census) cached() int64 { return c.stored + c.unpacked }

func (v *evictor) census() *census {
	c := &census{users: map[digest.Digest]int{}, unpackers: map[digest.Digest]int{}, trees: map[digest.Digest][]string{}, sizes: map[string]int64{}}
	for dir, t := range v.trees.apportioned() {
		subject := digest.Digest(t.subject())
		c.trees[subject] = append(c.trees[subject], dir)
		c.sizes[dir] = t.Size.Bytes
		if !v.holds.has(t.subject()) {
			c.unpacked += t.Size.Bytes
		}
	}
	for _, spool := range v.spools.all() {
		c.users[spool.digest]++
		if !v.holds.has(spool.name()) {
			c.spools = append(c.spools, spool)
			c.unpacked += spool.bytes
		}
	}
	c.images = v.byLastUse()
	loose, kept := map[digest.Digest]int64{}, map[digest.Digest]bool{}
	for _, img := range c.images {
		keep := v.keeps(img)
		for d, b := range img.blobs {
			c.users[d]++
			c.unpackers[d]++
			loose[d], kept[d] = v.footprint(b), kept[d] || keep
		}
	}
	for d, size := range loose {
		if !kept[d] {
			c.stored += size
		}
	}
	return c
}

func (v *evictor) byLastUse() []*image {
	images := v.catalog.all()
	slices.SortFunc(images, func(a, b *image) int { return cmp.Compare(a.used.Load(), b.used.Load()) })
	return images
}

func (v *evictor) keeps(img *image) bool { return !img.evictable() || v.holds.has(img.id) }

// footprints has the space in the CAS that each layer's tree adds to those that would be evicted later.
type footprints struct {
	bytes map[cas.Digest]int64
	// next is when to measure again.
	next time.Time
}

// footprint is the size of the archive for a layer that is not measured yet.
func (v *evictor) footprint(b blob) int64 {
	if size, ok := v.footprints.Load().bytes[b.entry.Digest]; ok {
		return size
	}
	return b.size
}

// measure updates the footprints, in at most 1% of the time.
func (v *evictor) measure(ctx context.Context) error {
	began := time.Now()
	if began.Before(v.footprints.Load().next) {
		return nil
	}
	byKept := map[bool][]cas.Digest{}
	for _, img := range slices.Backward(v.byLastUse()) {
		kept := v.keeps(img)
		for _, l := range img.layerList() {
			if !l.Tree.IsZero() {
				byKept[kept] = append(byKept[kept], l.Tree)
			}
		}
	}
	layers := slices.Concat(byKept[true], byKept[false])
	sizes, err := v.cas.Footprints(ctx, layers)
	if err != nil {
		return err
	}
	measured := &footprints{bytes: map[cas.Digest]int64{}, next: began.Add(100 * time.Since(began))}
	for i, tree := range layers {
		measured.bytes[tree] += sizes[i].Bytes
	}
	v.footprints.Store(measured)
	return nil
}

package imagestore

import (
	"context"
	"errors"
	"io"
	"maps"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/image/layertree"
)

// converter replaces stored archives with trees. Each image changes with its pin, so after a
// crash it has one form or the other. Unpacked layers stay as they are.
type converter struct {
	store *Store
	// kept are the layers that cannot be converted.
	kept map[Layer]bool
}

// run does nothing while space is low, because both forms exist until a garbage collection.
func (c converter) run(ctx context.Context) error {
	s := c.store
	for _, listed := range s.catalog.all() {
		img := s.catalog.owned(listed.Agent, ref{id: listed.id}) // an earlier image may have had the same layers
		if img == nil {
			continue
		}
		for _, d := range img.layers {
			old := img.blobs[d]
			if old.isTree() || c.kept[old.layer()] {
				continue
			}
			if s.cfg.LowOnSpace(ctx) {
				return nil
			}
			err := s.working(ctx, "", func(j *job) error { return j.convert(ctx, old) })
			if isBadContent(err) || errors.Is(err, cas.ErrCorrupt) || errors.Is(err, cas.ErrNotFound) {
				s.log.WarnContext(ctx, "a layer stays an archive", "image", img.id, "layer", d, "err", err)
				c.kept[old.layer()] = true
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// treeOf stores an archive as a tree too.
func (j *job) treeOf(ctx context.Context, archive blob) (blob, error) {
	file, err := j.store.cas.OpenFile(ctx, archive.entry)
	if err != nil {
		return blob{}, err
	}
	defer file.Close()
	return j.split(ctx, file, archive.digest, layertree.Discard{}, io.Discard)
}

func (j *job) convert(ctx context.Context, old blob) error {
	tree, err := j.treeOf(ctx, old)
	if err != nil {
		return err
	}
	if !tree.serves(old.layer()) {
		return invalid("its diff id is wrong")
	}
	for _, img := range j.store.catalog.all() {
		if err := j.store.catalog.replaceArchive(ctx, img, tree); err != nil {
			return err
		}
	}
	return nil
}

// replaceArchive gives an image the tree of a layer, if it still has that as an archive.
func (c *catalog) replaceArchive(ctx context.Context, img *image, tree blob) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	img = c.owned(img.Agent, ref{id: img.id})
	if img == nil {
		return nil
	}
	if old := img.blobs[tree.digest]; old.isTree() || !tree.serves(old.layer()) {
		return nil
	}
	next := img.edited()
	next.blobs = maps.Clone(img.blobs)
	next.blobs[tree.digest] = tree
	return c.write(ctx, next)
}

package imagestore

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/internal/image/layertree"
	"skerry.internal/runnerd/internal/image/loan"
)

// buildIndex is layertree.BuildIndex for img's stack. It fetches no metadata that the index of a base already has.
func (l *borrowed) buildIndex(ctx context.Context, from *loan.Lender, img *image, stack []cas.Digest) ([]byte, []layer.Size, error) {
	if base, lower := l.store.borrowedBase(ctx, img); base != nil {
		l.follow(base)
		index, sizes, err := layertree.ExtendIndex(ctx, from.Objects, stack[:len(stack)-len(base.layers)], lower)
		if !errors.Is(err, layer.ErrNeedsUnpacking) {
			return index, sizes, err
		}
	}
	return layertree.BuildIndex(ctx, from.Objects, stack)
}

// borrowedBase returns the incomplete image that has the most of img's lowest layers and no others, and its index.
// Both are nil if there is none. It trusts no other agent's image (I7).
func (s *Store) borrowedBase(ctx context.Context, img *image) (base *image, _ *ondemand.Index) {
	layers := img.layerList()
	for _, other := range s.catalog.all() {
		trusted := other.Agent == "" || other.Agent == img.Agent
		longer := base == nil || len(other.layers) > len(base.layers)
		lowest := layers[:min(len(other.layers), len(layers))]
		if other.Loan != nil && trusted && longer && slices.Equal(other.layerList(), lowest) {
			base = other
		}
	}
	if base == nil {
		return nil, nil
	}
	data, _ := readIndex(ctx, s.cas, base) // without it, the lender sends all metadata
	index, err := ondemand.ParseIndex(data)
	if err != nil {
		return nil, nil
	}
	return base, index
}

// follow leaves the background copy to the oldest loan of an image's base, so that their layers are copied once.
func (l *borrowed) follow(base *image) {
	other := l.store.Borrower.find(base.id)
	if other == nil {
		return
	}
	if first := cmp.Or(other.base.Load(), other); first.began.Before(l.began) {
		l.base.Store(first)
	}
}

// awaitsBase reports whether that loan still copies those layers.
func (l *borrowed) awaitsBase() bool {
	base := l.base.Load()
	if base == nil {
		return false
	}
	img := l.store.catalog.copyOf(base.id, false)
	return img != nil && base.isActive(img)
}

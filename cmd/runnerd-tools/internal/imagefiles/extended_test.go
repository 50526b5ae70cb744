package imagefiles

import (
	"errors"
	"testing"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/testkit/suitetest"
)

// A difference would mark the sandboxes of a sound image as damaged, when that is complete.
func TestI12AnExtendedIndexEqualsThatOfAllLayers(t *testing.T) {
	t.Parallel()
	for seed, left := firstSeed(), suitetest.Size(100, 3000); left > 0; seed++ {
		layers := newGenerator(seed, 0).stack()
		whole, err := layers.borrow()
		if errors.Is(err, layer.ErrNeedsUnpacking) {
			continue
		}
		must(t, err)
		left--
		for top := range layers {
			lower, err := layers[top:].borrow()
			must(t, err)
			base, err := ondemand.ParseIndex(lower.index)
			must(t, err)
			extended, err := layers[:top].borrowOn(base)
			must(t, err)
			if !ondemand.SameFiles(extended.index, whole.index) {
				t.Fatalf("seed %d: the indexes differ with %d of %d layers on top", seed, top, len(layers))
			}
			if top > 0 && ondemand.SameFiles(lower.index, whole.index) {
				t.Fatalf("seed %d: the top %d layers make no difference", seed, top)
			}
		}
	}
}

package imagefiles

import (
	"errors"
	"testing"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/suitetest"
)

func TestMostStacksCanBeServed(t *testing.T) {
	accepted := 0
	for seed := range 20 {
		if _, err := newGenerator(seed, 0).stack().borrow(); err == nil {
			accepted++
		}
	}
	t.Logf("%d of 20 stacks have an outline", accepted)
	if accepted < 16 {
		t.Fail()
	}
}

func TestALayerWithAnOutlineCanBeUnpacked(t *testing.T) {
	t.Parallel()
	h := probe(t, layer.Options{Method: layer.Overlay})
	for i := range suitetest.Size(20, 1000) {
		layers := stack{newGenerator(firstSeed()+i, 1).layer(12)}
		if l, err := layers.borrow(); !errors.Is(err, layer.ErrNeedsUnpacking) {
			must(t, err)
			newSite(t, h).unpack(layers, l)
		}
	}
}

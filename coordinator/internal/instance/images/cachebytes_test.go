package images

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestACacheNameCountsOnceWhileAnyRunnerHasIt(t *testing.T) {
	c := newCatalog()
	image := &skerryv1.IndexedImage{Id: "sha256:1", Agent: "ann", Names: []*skerryv1.IndexedName{
		{Text: "own.example/step:1", Normalized: "own.example/step:1", Cache: true}, {Text: "own.example/kept:1", Normalized: "own.example/kept:1"}}}
	var runners []*inventory
	for range 2 {
		inv := &inventory{images: map[ownedName]*indexedImage{}, layers: map[layer]heldLayer{}}
		c.add(inv, image)
		runners = append(runners, inv)
	}
	for _, inv := range runners {
		if got, want := c.cacheBytes["ann"], nameBytes("ann", "own.example/step:1"); got != want {
			t.Errorf("the names count %d bytes, want %d", got, want)
		}
		c.remove(inv, inv.images[ownedName{"ann", "sha256:1"}])
	}
	if len(c.cacheBytes) > 0 {
		t.Errorf("%v remain", c.cacheBytes)
	}
}

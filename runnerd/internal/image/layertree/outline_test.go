package layertree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"skerry.internal/cas"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/layer"
)

// memoryObjects serves the objects below a tree from memory, and counts them.
type memoryObjects struct {
	byDigest map[cas.Digest][]byte
	served   atomic.Int64
}

func load(t *testing.T, store *cas.Store, tree cas.Digest) *memoryObjects {
	m := &memoryObjects{byDigest: map[cas.Digest][]byte{}}
	for refs := []cas.Ref{{Kind: cas.KindDirectory, Digest: tree}}; len(refs) > 0; refs = refs[1:] {
		if m.byDigest[refs[0].Digest] == nil {
			object, err := store.GetBytes(t.Context(), refs[0].Digest)
			must(t, err)
			m.byDigest[refs[0].Digest] = object
			more, _ := cas.References(refs[0].Kind, object) // a blob has none
			refs = append(refs, more...)
		}
	}
	return m
}

func (m *memoryObjects) get(_ context.Context, refs []cas.Ref) (objects [][]byte, _ error) {
	m.served.Add(int64(len(refs)))
	for _, r := range refs {
		objects = append(objects, m.byDigest[r.Digest])
	}
	return objects, nil
}

// repeating returns a layer's tree that has the same full group many times.
func repeating(t *testing.T, store *cas.Store, times int) cas.Digest {
	tree, err := roundTrip(t, store, build(t, 0, 1))
	must(t, err)
	headers, files, err := openTree(t.Context(), store, tree)
	must(t, err)
	file, err := files.next(t.Context(), store)
	must(t, err)
	var g groups
	for i := range maxGroup {
		g.open = append(g.open, named(fmt.Sprintf("%02x", i), file))
	}
	must(t, g.end(t.Context(), store))
	for i := 1; i < times; i++ {
		g.done = append(g.done, named(fmt.Sprintf("%08x", i), g.done[0]))
	}
	tree, err = g.finish(t.Context(), store, headers)
	must(t, err)
	return tree
}

//skerry:test slow
func TestI10AnIndexStopsReadingAtItsLimits(t *testing.T) {
	store := newStore(t)
	tree := repeating(t, store, maxGroups/2)
	for layers, most := range map[int]int64{128: 16, 1: maxFiles/maxGroup + groupsPerRequest + 1} {
		objects := load(t, store, tree)
		_, _, err := BuildIndex(t.Context(), objects.get, slices.Repeat([]cas.Digest{tree}, layers))
		if !errors.Is(err, layer.ErrNeedsUnpacking) || objects.served.Load() > most || metadataMemory.Held() > 0 {
			t.Errorf("%d layers: %v after %d objects, and %d bytes are held", layers, err, objects.served.Load(), metadataMemory.Held())
		}
	}
}

func TestI10AnIndexWaitsOnlyForItsFamily(t *testing.T) {
	store := newStore(t)
	tree, err := roundTrip(t, store, build(t, 0, 1, 2, 3))
	must(t, err)
	objects := load(t, store, tree)
	for _, free := range []int64{0, listingMemory} { // it waits before or after it knows its size
		synctest.Test(t, func(t *testing.T) {
			others, err := metadataMemory.Reserve(t.Context(), "ann", familyMemory-free)
			must(t, err)
			built := make(chan string, 2)
			for _, family := range []string{"ann", "bob"} {
				go func() {
					if _, _, err := BuildIndex(decodelimit.WithCaller(t.Context(), family), objects.get, []cas.Digest{tree}); err != nil {
						t.Error(err)
					}
					built <- family
				}()
				synctest.Wait()
			}
			if first := <-built; first != "bob" || len(built) > 0 || metadataMemory.Held() != familyMemory-free {
				t.Errorf("%s is first, %d follow, and %d bytes are held", first, len(built), metadataMemory.Held())
			}
			others.Release()
			<-built
		})
	}
}

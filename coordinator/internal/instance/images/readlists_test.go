package images

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestReadListsMergeAndEndWithTheirAgent(t *testing.T) {
	var created time.Time
	var purged bool
	r := newReadLists(func(string) (time.Time, bool) { return created, purged })
	r.add(ownedName{"ann", "x"}, []uint64{1, 2, 3})
	r.add(ownedName{"ann", "x"}, []uint64{4, 2})
	if got := r.of("ann", "x"); !slices.Equal(got, []uint64{4, 2, 1, 3}) {
		t.Error(got)
	}
	created = time.Unix(1, 0)
	if got := r.of("ann", "x"); got != nil {
		t.Errorf("a new agent with the name gets %v", got)
	}
	r.add(ownedName{"bob", "x"}, []uint64{1})
	purged = true
	r.dropPurged()
	if r.bytes != 0 || len(r.byKey) != 0 {
		t.Errorf("%d bytes remain", r.bytes)
	}
}

func TestReadListsHaveLimits(t *testing.T) {
	r := newReadLists(func(string) (time.Time, bool) { return time.Time{}, false })
	r.bytes = maxReadBytes - 1<<20 // as if it were nearly full
	parts := make([]uint64, maxParts+1)
	for i := range parts {
		parts[i] = uint64(i)
	}
	for n := range 10 {
		r.add(ownedName{"ann", fmt.Sprint(n)}, parts)
		if got := len(r.of("ann", "0")); got != maxParts {
			t.Fatalf("the list in use has %d parts", got)
		}
	}
	if r.of("ann", "1") != nil || r.bytes > maxReadBytes {
		t.Errorf("the oldest list remains, with %d bytes in all", r.bytes)
	}
}

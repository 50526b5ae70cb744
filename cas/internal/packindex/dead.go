package packindex

import (
	"cmp"
	"slices"
)

// entrySet is a set of entries of one run.
type entrySet struct {
	Bits []uint64
	Any  bool
}

func NewEntrySet(r *Run) *entrySet { return &entrySet{Bits: make([]uint64, (r.Count+63)/64)} }

func (s *entrySet) Add(i int) {
	s.Bits[i/64] |= 1 << (i % 64)
	s.Any = true
}

// DeadRecords are the records that collections removed: of a pack that goes,
// all; of others, those at some offsets.
type DeadRecords struct {
	Packs   map[uint64]bool
	Offsets map[uint64][]uint64 // sorted
}

func (d *DeadRecords) has(l Loc) bool {
	if d.Packs[l.Pack] {
		return true
	}
	_, found := slices.BinarySearch(d.Offsets[l.Pack], uint64(l.Off))
	return found
}

// In returns which of the run's entries are dead.
func (d *DeadRecords) In(r *Run) *entrySet {
	set := NewEntrySet(r)
	for i := range r.Count {
		if r.IsDead(i) || d.has(r.Entry(i).Loc) {
			set.Add(i)
		}
	}
	return set
}

// ByPlace sorts entries as they lie in the packs.
func (r *Run) ByPlace(list []int) {
	slices.SortFunc(list, func(a, b int) int {
		x, y := r.Entry(a).Loc, r.Entry(b).Loc
		return cmp.Or(cmp.Compare(x.Pack, y.Pack), cmp.Compare(x.Off, y.Off))
	})
}

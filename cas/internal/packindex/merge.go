package packindex

import (
	"bytes"
	"container/heap"
	"math"
)

// LiveEntries merges the entries of runs that are not dead. The runs must not
// be closed before it was read.
func LiveEntries(runs []*Run, stop func() error) *runSource {
	src := &runSource{}
	for _, r := range runs {
		r.countLive(&src.counts)
	}
	src.each = func(emit func([]byte) error) error {
		var heads runHeap
		for _, r := range runs {
			heads.add(&runCursor{run: r, at: -1})
		}
		heap.Init(&heads)
		for n := 0; len(heads) > 0; n++ {
			if n%(1<<16) == 0 {
				if err := stop(); err != nil {
					return err
				}
			}
			if err := emit(heads[0].run.raw(heads[0].at)); err != nil {
				return err
			}
			if heads[0].next() {
				heap.Fix(&heads, 0)
			} else {
				heap.Pop(&heads)
			}
		}
		return nil
	}
	return src
}

// countLive adds the entries that are not dead to counts, by first byte.
func (r *Run) countLive(counts *[256]uint32) {
	for b := range counts {
		lo, hi := r.bucket(byte(b))
		counts[b] += uint32(hi - lo)
	}
	if r.DeadCount == 0 {
		return
	}
	for i := range r.Count {
		if r.IsDead(i) {
			counts[r.digest(i)[0]]--
		}
	}
}

// runCursor goes through a run's live entries.
type runCursor struct {
	run *Run
	at  int
}

func (c *runCursor) next() bool {
	for c.at++; c.at < c.run.Count; c.at++ {
		if !c.run.IsDead(c.at) {
			return true
		}
	}
	return false
}

// runHeap has the cursor of the entry that comes next on top.
type runHeap []*runCursor

func (h *runHeap) add(c *runCursor) {
	if c.next() {
		*h = append(*h, c)
	}
}

// Len, Less, Swap, Push and Pop implement heap.Interface.
func (h runHeap) Len() int { return len(h) }

// Less sorts by digest, then the newest first.
func (h runHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	if c := bytes.Compare(a.run.digest(a.at), b.run.digest(b.at)); c != 0 {
		return c < 0
	}
	return a.run.PackOf(a.at) > b.run.PackOf(b.at)
}

// Swap implements heap.Interface.
func (h runHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *runHeap) Push(x any) { *h = append(*h, x.(*runCursor)) }

// Pop implements heap.Interface.
func (h *runHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}

// mergeRatio sets how many index runs there may be: the newer ones together
// hold less than mergeRatio-1 times what any older one holds. With packs of
// equal numbers of objects these are at most 3*log4(packs) runs, and an entry
// is written about log4(packs) times.
const mergeRatio = 4

// mergeFrom returns the first of the runs that are to become one, given the
// number of entries in each, the newest last; len(counts) for none.
func mergeFrom(counts []int) int {
	newer, from := 0, len(counts)
	for i := len(counts) - 1; i >= 0; i-- {
		n := max(1, counts[i])
		if newer >= (mergeRatio-1)*n && newer+n <= math.MaxUint32 {
			from = i
		}
		newer += n
	}
	return from
}

package packindex

import (
	"cmp"
	"errors"
	mathbits "math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"skerry.internal/cas/internal/fault"
	"skerry.internal/cas/internal/object"
)

// Index answers where an object is: the open pack's part lives in
// memory, the sealed packs' parts are mapped runs.
type Index struct {
	mu    sync.RWMutex
	open  map[object.Digest]Loc
	older []Entry // records of the open pack that open has newer ones of
	Runs  []*Run  // by range, the newest last
	fault atomic.Pointer[indexFault]
}

func New() *Index { return &Index{open: make(map[object.Digest]Loc)} }

func (x *Index) Find(d object.Digest) (Loc, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if l, ok := x.open[d]; ok {
		return l, true
	}
	if len(x.Runs) == 0 {
		return Loc{}, false
	}
	return x.findSealed(d)
}

func (x *Index) Has(d object.Digest) bool {
	_, ok := x.Find(d)
	return ok
}

func (x *Index) Add(d object.Digest, l Loc) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if was, ok := x.open[d]; ok {
		x.older = append(x.older, Entry{d, was})
	}
	x.open[d] = l
}

// OpenCount is the number of records in the open pack's part.
func (x *Index) OpenCount() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return len(x.open) + len(x.older)
}

// OpenEntries copies the open pack's part.
func (x *Index) OpenEntries() []Entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.openEntries()
}

func (x *Index) openEntries() []Entry {
	entries := append(make([]Entry, 0, len(x.open)+len(x.older)), x.older...)
	for d, l := range x.open {
		entries = append(entries, Entry{Digest: d, Loc: l})
	}
	return entries
}

// InPack returns the entries of a pack that are not dead, by offset.
func (x *Index) InPack(seq uint64) []Entry {
	x.mu.RLock()
	defer x.mu.RUnlock()
	entries := slices.DeleteFunc(x.openEntries(), func(e Entry) bool { return e.Loc.Pack != seq })
	for _, r := range x.Runs {
		if seq < r.First || seq > r.Last {
			continue
		}
		for i := range r.Count {
			if r.PackOf(i) == seq && !r.IsDead(i) {
				entries = append(entries, r.Entry(i))
			}
		}
	}
	slices.SortFunc(entries, func(a, b Entry) int { return cmp.Compare(a.Loc.Off, b.Loc.Off) })
	return entries
}

// Seal replaces the open pack's part by its run.
func (x *Index) Seal(run *Run) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.Runs = append(x.Runs, run)
	x.open, x.older = make(map[object.Digest]Loc), nil
}

// Replace puts other runs in the place of all present ones, which are closed.
func (x *Index) Replace(runs []*Run) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	old := x.Runs
	x.Runs = runs
	return CloseRuns(old)
}

// SealedRuns returns the present runs. They stay mapped while the caller
// keeps collections and rebuilds away.
func (x *Index) SealedRuns() []*Run {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Clone(x.Runs)
}

// Bury takes dead entries out of the runs, all at once. What was dead stays
// so.
func (x *Index) Bury(dead map[*Run][]uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for run, bits := range dead {
		for i := range run.dead {
			bits[i] |= run.dead[i]
		}
		run.dead, run.DeadCount = bits, 0
		for _, w := range bits {
			run.DeadCount += mathbits.OnesCount64(w)
		}
	}
}

// Mergeable returns neighbours that are to become one run; none while a
// collection's decision may not be durable yet, since a merged run would make
// a part of it so.
func (x *Index) Mergeable() []*Run {
	x.mu.RLock()
	defer x.mu.RUnlock()
	counts := make([]int, len(x.Runs))
	for i, r := range x.Runs {
		if r.dead != nil {
			return nil
		}
		counts[i] = r.Count
	}
	return slices.Clone(x.Runs[mergeFrom(counts):])
}

// HasDead reports whether a collection buried entries that are still in the
// runs' files.
func (x *Index) HasDead() bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.ContainsFunc(x.Runs, func(r *Run) bool { return r.dead != nil })
}

// Merged puts a run in the place of the neighbours that it was made of, and
// closes these.
func (x *Index) Merged(old []*Run, now *Run) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	at := slices.Index(x.Runs, old[0])
	x.Runs = slices.Replace(x.Runs, at, at+len(old), now)
	return CloseRuns(old)
}

// Exchange puts other runs in the place of some, or nothing where the new
// one is nil, and closes the old ones.
func (x *Index) Exchange(runs map[*Run]*Run) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	var kept, old []*Run
	for _, r := range x.Runs {
		switch now, ok := runs[r]; {
		case !ok:
			kept = append(kept, r)
		case now != nil:
			kept, old = append(kept, now), append(old, r)
		default:
			old = append(old, r)
		}
	}
	x.Runs = kept
	return CloseRuns(old)
}

// SortRuns brings the runs into order after recovery.
func (x *Index) SortRuns() {
	x.mu.Lock()
	defer x.mu.Unlock()
	slices.SortFunc(x.Runs, func(a, b *Run) int { return cmp.Compare(a.First, b.First) })
}

// LastSealed returns the highest pack that a run covers; 0 for none.
func (x *Index) LastSealed() (last uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, r := range x.Runs {
		last = max(last, r.Last)
	}
	return last
}

// Covers reports whether some run indexes pack seq.
func (x *Index) Covers(seq uint64) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, r := range x.Runs {
		if r.First <= seq && seq <= r.Last {
			return true
		}
	}
	return false
}

// Count is the number of indexed records; an object in two packs counts twice.
func (x *Index) Count() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	n := len(x.open) + len(x.older)
	for _, r := range x.Runs {
		n += r.Count - r.DeadCount
	}
	return n
}

// DigestAt searches for the object whose record starts at off; it is slow.
func (x *Index) DigestAt(pack uint64, off int64) object.Digest {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for d, l := range x.open {
		if l.Pack == pack && l.Off == off {
			return d
		}
	}
	for _, e := range x.older {
		if e.Loc.Pack == pack && e.Loc.Off == off {
			return e.Digest
		}
	}
	var found object.Digest
	_ = fault.Guarded(x.Fail, func() error { // a fault is told by the store's next call
		found = digestInRuns(x.Runs, pack, off)
		return nil
	})
	return found
}

func digestInRuns(runs []*Run, pack uint64, off int64) object.Digest {
	for _, r := range runs {
		if pack < r.First || pack > r.Last {
			continue
		}
		for i := range r.Count {
			if r.PackOf(i) == pack && r.Entry(i).Loc.Off == off {
				return r.Entry(i).Digest
			}
		}
	}
	return object.Digest{}
}

func (x *Index) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	runs := x.Runs
	x.Runs, x.open, x.older = nil, make(map[object.Digest]Loc), nil
	return CloseRuns(runs)
}

func CloseRuns(runs []*Run) error {
	var errs []error
	for _, r := range runs {
		errs = append(errs, r.Close())
	}
	return errors.Join(errs...)
}

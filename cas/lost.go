package cas

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/cas/internal/fault"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

// lostPacks returns the packs that are not there although an index run has
// records of them or meta.db knows that something in them was committed.
// Damaged runs are reported elsewhere.
func (s *Store) lostPacks() ([]uint64, error) {
	s.merging.Lock() // so that the runs stay mapped
	defer s.merging.Unlock()
	runs := s.index.SealedRuns() // before the packs: theirs are there by now
	known, err := s.meta.CommittedPacks()
	if err != nil {
		return nil, err
	}
	seqs, err := packfile.List(s.packDir())
	if err != nil {
		return nil, err
	}
	there := make(map[uint64]bool, len(seqs))
	for _, seq := range seqs {
		there[seq] = true
	}
	lost := make(map[uint64]bool)
	for _, seq := range known {
		lost[seq] = !there[seq]
	}
	_ = fault.Guarded(func(string) error { return ErrCorrupt }, func() error {
		for _, r := range runs {
			r.LostPacks(there, lost)
		}
		return nil
	})
	maps.DeleteFunc(lost, func(_ uint64, gone bool) bool { return !gone })
	return slices.Sorted(maps.Keys(lost)), nil
}

// tellLost looks for packs that are gone when the store opens, and notes what
// was in them, so that the same content is stored again where it comes.
func (s *Store) tellLost() error {
	packs, err := s.lostPacks()
	if err != nil || len(packs) == 0 {
		return err
	}
	s.log.Error("packs are lost: put them back, or run verify to see what needs them; their numbers are not used again",
		"packs", len(packs), "first", packfile.Name(packs[0]), "last", packfile.Name(packs[len(packs)-1]))
	return s.noteLost()
}

// noteLost notes what the index knows of lost packs.
func (s *Store) noteLost() error {
	lost, err := s.lostRecords()
	var bad *CorruptError
	if err != nil && !errors.As(err, &bad) {
		return err
	}
	s.noteAllDamage(s.current(lost))
	s.raiseDoubt()
	return nil
}

// lostRecords returns the records of sealed packs that lie behind the end of
// their pack, or whose pack is missing. A scan of the packs does not meet them.
// The caller keeps collections and rebuilds away.
func (s *Store) lostRecords() (lost []packindex.Entry, err error) {
	s.merging.Lock() // so that the runs stay mapped
	defer s.merging.Unlock()
	runs := s.index.SealedRuns() // before the sizes: their packs are there by now
	sizes, err := s.packSizes()
	if err != nil {
		return nil, err
	}
	damage := func(reason string) error { return &CorruptError{Reason: "index run: " + reason} }
	err = fault.Guarded(damage, func() error {
		for _, r := range runs {
			for i := range r.Count {
				if e := r.Entry(i); !r.IsDead(i) && e.Loc.End() > sizes[e.Loc.Pack] {
					lost = append(lost, e)
				}
			}
		}
		return nil
	})
	return lost, err
}

func (s *Store) packSizes() (map[uint64]int64, error) {
	seqs, err := packfile.List(s.packDir())
	if err != nil {
		return nil, err
	}
	sizes := make(map[uint64]int64, len(seqs))
	for _, seq := range seqs {
		info, err := os.Stat(filepath.Join(s.packDir(), packfile.Name(seq)))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		sizes[seq] = info.Size()
	}
	return sizes, nil
}

// current returns those of the records that the index answers with.
func (s *Store) current(all []packindex.Entry) (now []packindex.Entry) {
	for _, e := range all {
		if l, ok := s.index.Find(e.Digest); ok && l == e.Loc {
			now = append(now, e)
		}
	}
	return now
}

const lostReason = "pack is missing or cut off"

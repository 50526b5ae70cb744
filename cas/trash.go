package cas

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"skerry.internal/cas/internal/metadb"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/ballast"
)

const (
	// reserveBytes are kept back so that a collection can work on a full disk:
	// its first step is to write the index run of the open pack.
	reserveBytes = packfile.MaxOpenObjects*packindex.EntrySize + 4<<20
)

func (s *Store) trashDir() string    { return filepath.Join(s.dir, "trash") }
func (s *Store) reservePath() string { return filepath.Join(s.dir, "reserve") }

// markTrash records that a pack is to be removed.
func markTrash(tx *metadb.Tx, seq uint64) error {
	if err := tx.Put(metadb.BucketTrash, metadb.BEBytes(seq), []byte{1}); err != nil {
		return err
	}
	return tx.Del(metadb.BucketDead, metadb.BEBytes(seq))
}

// trashPacks moves packs out of the way for good. meta.db has them in its trash
// bucket already.
func (s *Store) trashPacks(seqs []uint64) error {
	if len(seqs) == 0 {
		return nil
	}
	if err := os.MkdirAll(s.trashDir(), 0o700); err != nil {
		return err
	}
	for _, seq := range seqs {
		if err := s.cfg.faults.At("move pack to trash"); err != nil {
			return err
		}
		err := os.Rename(filepath.Join(s.packDir(), packfile.Name(seq)), filepath.Join(s.trashDir(), packfile.Name(seq)))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return errors.Join(atomicfile.SyncDir(s.packDir()), atomicfile.SyncDir(s.trashDir()))
}

// emptyTrash frees the packs that earlier collections removed.
func (s *Store) emptyTrash() error {
	seqs, err := packfile.List(s.trashDir())
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, seq := range seqs {
		err = errors.Join(err, s.cfg.faults.At("free pack"), os.Remove(filepath.Join(s.trashDir(), packfile.Name(seq))))
	}
	return err
}

// endSweep brings a collection's durable decision to its end: the packs in the
// trash bucket go, and the index runs that know of dead records are written
// anew without these. It is a collection's last step, and Open's and Rebuild's
// first, should a crash or a failure have kept a collection from it.
func (s *Store) endSweep() error {
	gone, err := sweeping(s.meta)
	if err != nil || gone == nil {
		return err
	}
	for _, run := range s.index.SealedRuns() {
		if set := gone.In(run); set.Any {
			s.index.Bury(map[*packindex.Run][]uint64{run: set.Bits})
		}
	}
	if err := s.trashPacks(slices.Collect(maps.Keys(gone.Packs))); err != nil {
		return err
	}
	for _, run := range s.index.SealedRuns() {
		if err := s.thinRun(run); err != nil {
			return err
		}
	}
	if err := s.cfg.faults.At("index thinned"); err != nil {
		return err
	}
	return s.meta.Update(func(tx *metadb.Tx) error {
		errs := []error{tx.Del(metadb.BucketEpochs, []byte("sweep"))}
		for seq := range gone.Packs {
			errs = append(errs, tx.Del(metadb.BucketTrash, metadb.BEBytes(seq)))
		}
		return errors.Join(errs...)
	})
}

// thinRun writes a run anew without its dead entries, if it has any. A run of
// which no pack is left goes.
func (s *Store) thinRun(run *packindex.Run) error {
	if run.DeadCount == 0 {
		return nil
	}
	if err := s.cfg.faults.At("thin index run"); err != nil {
		return err
	}
	if run.DeadCount == run.Count && !s.anyPack(run.First, run.Last) {
		path := run.Path
		if err := s.index.Exchange(map[*packindex.Run]*packindex.Run{run: nil}); err != nil {
			return err
		}
		if err := s.cfg.faults.At("remove index run"); err != nil {
			return err
		}
		return errors.Join(os.Remove(path), atomicfile.SyncDir(s.indexDir()))
	}
	now, err := packindex.CreateRun(s.indexDir(), run.First, run.Last, packindex.LiveEntries([]*packindex.Run{run}, goOn), s.cfg.faults)
	if err != nil {
		return err
	}
	return s.index.Exchange(map[*packindex.Run]*packindex.Run{run: now})
}

// goOn is for work that nothing stops.
func goOn() error { return nil }

// anyPack reports whether there is a pack from first to last.
func (s *Store) anyPack(first, last uint64) bool {
	seqs, err := packfile.List(s.packDir())
	return err != nil || slices.ContainsFunc(seqs, func(seq uint64) bool { return first <= seq && seq <= last })
}

// sweeping returns what the last collection decided to be dead, or nil when
// all index runs are without it.
func sweeping(m *metadb.DB) (gone *packindex.DeadRecords, err error) {
	d := &packindex.DeadRecords{Packs: make(map[uint64]bool), Offsets: make(map[uint64][]uint64)}
	err = m.View(func(tx *metadb.Tx) error {
		err := tx.Each(metadb.BucketTrash, func(k, _ []byte) error {
			d.Packs[metadb.BEUint64(k)] = true
			return nil
		})
		if err != nil || len(d.Packs) == 0 && metadb.LEUint64(tx.Get(metadb.BucketEpochs, []byte("sweep"))) == 0 {
			return err
		}
		gone = d
		return tx.Each(metadb.BucketDead, func(k, v []byte) error {
			d.Offsets[metadb.BEUint64(k)] = parseOffsets(v)
			return nil
		})
	})
	return gone, err
}

// reserve is released by a collection on a nearly full disk, which also frees packs
// immediately instead of filling the trash.
func (s *Store) reserve() ballast.File {
	return ballast.File{Path: s.reservePath(), Size: reserveBytes}
}

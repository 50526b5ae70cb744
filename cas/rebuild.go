package cas

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
	"skerry.internal/internal/base/atomicfile"
)

// rebuildSealed indexes a pack that is complete.
func (s *Store) rebuildSealed(seq uint64) error {
	run, err := s.scanSealed(seq)
	if err != nil {
		return err
	}
	s.index.Runs = append(s.index.Runs, run)
	s.writer.Seq = max(s.writer.Seq, seq)
	return nil
}

// scanSealed writes the run of a sealed pack from its records. Damaged ones
// are indexed too where their header is good, so that a reader is told of the
// damage rather than that the object is missing.
func (s *Store) scanSealed(seq uint64) (*packindex.Run, error) {
	f, err := os.Open(filepath.Join(s.packDir(), packfile.Name(seq)))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	end, err := s.checkPackFile(f, seq)
	if err != nil {
		return nil, err
	}
	entries, err := s.collectEntries(f, seq, end)
	if err != nil {
		return nil, err
	}
	return packindex.WriteRun(s.indexDir(), seq, seq, entries, s.cfg.faults)
}

func (s *Store) collectEntries(f *os.File, seq uint64, end int64) ([]packindex.Entry, error) {
	dead, err := s.meta.DeadOffsets(seq)
	if err != nil {
		return nil, err
	}
	var entries []packindex.Entry
	err = packfile.NewScanner(f, packfile.HeaderSize, end).ScanAll(
		func(rec packfile.Scanned) error {
			if !dead[rec.Off] {
				entries = append(entries, packindex.Entry{Digest: rec.Header.Digest, Loc: rec.Loc(seq)})
			}
			return nil
		},
		func(d *packfile.Damage) {
			if dead[d.Off] {
				return
			}
			s.warnDamage(seq, d)
			s.raiseDoubt()
			if e, ok := d.Indexable(seq); ok {
				entries = append(entries, e)
			}
		})
	return entries, err
}

// checkPackFile returns the file's size. A damaged header is logged: the
// records do not depend on it. Another version or store is an error.
func (s *Store) checkPackFile(f *os.File, seq uint64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	err = packfile.ReadHeader(f, seq, s.format.uuid)
	if errors.Is(err, ErrCorrupt) {
		s.log.Warn("pack header is damaged", "pack", packfile.Name(seq), "error", err)
		err = nil
	}
	return info.Size(), err
}

func (s *Store) warnDamage(seq uint64, d *packfile.Damage) {
	s.log.Warn("damaged record in pack", "pack", packfile.Name(seq), "offset", d.Off, "digest", d.Header.Digest, "reason", d.Reason)
}

// Rebuild makes every index anew from the packs. Writers wait meanwhile.
func (s *Store) Rebuild(ctx context.Context) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	s.maint.Lock()
	defer s.maint.Unlock()
	return s.writer.WithSealed(func() error {
		if err := s.rebuildAll(ctx); err != nil {
			return fmt.Errorf("rebuild index: %w", err)
		}
		return nil
	})
}

// rebuildAll writes one run a pack and removes all others; the merger then
// has its work. Until the last of them is gone, the wider ones count.
func (s *Store) rebuildAll(ctx context.Context) error {
	if s.index.HasDead() {
		return fmt.Errorf("a collection failed half-way; collect again or reopen the store first: %w", ErrFailed)
	}
	if err := s.endSweep(); err != nil {
		return err
	}
	if err := s.tellLost(); err != nil { // the new runs are not going to know of them
		return err
	}
	seqs, err := packfile.List(s.packDir())
	if err != nil {
		return err
	}
	var runs []*packindex.Run
	for _, seq := range seqs {
		err := ctx.Err()
		var run *packindex.Run
		if err == nil {
			run, err = s.scanSealed(seq)
		}
		if err != nil {
			return errors.Join(err, packindex.CloseRuns(runs))
		}
		runs = append(runs, run)
	}
	if err := s.removeOtherRuns(runs); err != nil {
		return errors.Join(err, packindex.CloseRuns(runs))
	}
	err = s.index.Replace(runs)
	s.merger.poke()
	return err
}

// removeOtherRuns removes the files of all index runs but these.
func (s *Store) removeOtherRuns(runs []*packindex.Run) error {
	files, err := s.listIndexFiles()
	if err != nil {
		return err
	}
	keep := make(map[string]bool)
	for _, r := range runs {
		keep[r.Path] = true
	}
	for _, f := range files {
		if !keep[f.path] {
			err = errors.Join(err, s.cfg.faults.At("remove old run"), os.Remove(f.path))
		}
	}
	return errors.Join(err, atomicfile.SyncDir(s.indexDir()))
}

// scanPacks opens each pack up to the end of its records in turn.
func (s *Store) scanPacks(ctx context.Context, fn func(seq uint64, sc *packfile.Scanner) error) error {
	end := s.writer.End()
	seqs, err := packfile.List(s.packDir())
	if err != nil {
		return err
	}
	for _, seq := range seqs {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.scanPack(seq, end, fn); err != nil {
			return fmt.Errorf("%s: %w", packfile.Name(seq), err)
		}
	}
	return nil
}

func (s *Store) scanPack(seq uint64, end packfile.Position, fn func(uint64, *packfile.Scanner) error) error {
	f, err := os.Open(filepath.Join(s.packDir(), packfile.Name(seq)))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := info.Size()
	if seq == end.Seq && end.Off > 0 {
		size = min(size, end.Off)
	}
	if seq > end.Seq {
		return nil // made after the scan began
	}
	return fn(seq, packfile.NewScanner(f, packfile.HeaderSize, size))
}

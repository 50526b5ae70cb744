package cas

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/metadb"
	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packfile"
	"skerry.internal/cas/internal/packindex"
)

const (
	// A pack is rewritten if that saves 1/savingOfPack of it and 1/savingOfFullPack of a full one.
	savingOfPack     = 32
	savingOfFullPack = 128
	// savingSamples is the most records that are compressed to estimate the saving.
	savingSamples = 64
)

var errUnrecordedSweep = errors.New("the last garbage collection failed; collect again or reopen the store")

// Compress rewrites the packs that have content whose compression was deferred, and frees
// each as soon as its copy is durable. Readers, writers and garbage collections continue.
// Between records it calls pause, unless that is nil, which can block to let other work
// run. After an error or a crash, the next call continues the work.
func (s *Store) Compress(ctx context.Context, pause func()) error {
	release, err := s.enter(ctx)
	if err != nil {
		return err
	}
	defer release()
	s.compressing.Lock()
	defer s.compressing.Unlock()
	// The open pack comes first, or the copies that it receives would be copied again.
	for _, seq := range slices.Backward(s.backlog.packs()) {
		c := packCompression{store: s, seq: seq, pause: pause}
		if err := s.onIndex(func() error { return c.run(ctx) }); err != nil {
			return fmt.Errorf("compress %s: %w", packfile.Name(seq), err)
		}
	}
	return nil
}

// packCompression takes one pack out of the backlog.
type packCompression struct {
	store *Store
	seq   uint64
	pause func()
	// examined is the pack's count before its records were listed. The open pack can grow.
	examined int64
	// spaceUntil is the offset up to which the disk had space for the copies.
	spaceUntil int64
}

func (c *packCompression) run(ctx context.Context) error {
	s := c.store
	c.examined = s.backlog.of(c.seq)
	if c.examined == 0 { // a garbage collection removed it
		return nil
	}
	err := c.rewrite(ctx)
	var damage *CorruptError
	if errors.As(err, &damage) {
		s.log.Warn("a damaged pack stays uncompressed", "pack", packfile.Name(c.seq), "error", err)
	} else if err != nil {
		return err
	}
	return s.meta.Update(func(tx *metadb.Tx) error { return s.backlog.subtract(tx, c.seq, c.examined) })
}

func (c *packCompression) rewrite(ctx context.Context) error {
	s := c.store
	mover, err := s.newRecordMover(c.seq)
	if errors.Is(err, os.ErrNotExist) { // an earlier attempt may have left it in the trash
		return c.exclusively(c.free)
	}
	if err != nil {
		return err
	}
	mover.close() // during a pause, it would keep the space of a pack that a garbage collection removes
	worthwhile, err := c.worthwhile(ctx)
	if err != nil || !worthwhile {
		return err
	}
	if err := s.writer.Seal(c.seq); err != nil {
		return err
	}
	c.examined = s.backlog.of(c.seq)
	for _, e := range s.index.InPack(c.seq) {
		if err := c.yield(ctx); err != nil {
			return err
		}
		if err := c.move(mover, e); err != nil {
			return err
		}
	}
	return c.exclusively(c.remove)
}

func (c *packCompression) yield(ctx context.Context) error {
	if c.pause != nil {
		c.pause()
	}
	return ctx.Err()
}

// worthwhile estimates whether a rewrite saves enough. Records that an interrupted
// attempt has copied count in full.
func (c *packCompression) worthwhile(ctx context.Context) (bool, error) {
	all := c.store.index.InPack(c.seq)
	size := recordBytes(all)
	live := c.store.current(all)
	saving := size - recordBytes(live)
	wanted := max(size/savingOfPack, c.store.cfg.MaxPackBytes/savingOfFullPack)
	raw := slices.DeleteFunc(live, func(e packindex.Entry) bool { return e.Loc.Stored != e.Loc.Size })
	step := recordBytes(raw)/savingSamples + 1
	var passed int64
	for _, e := range raw {
		passed += e.Loc.End() - e.Loc.Off
		weight := passed - passed%step // the bytes that this record stands for
		if weight == 0 || saving >= wanted {
			continue
		}
		if err := c.yield(ctx); err != nil {
			return false, err
		}
		passed -= weight
		saving += int64(float64(weight) * c.savedFraction(e.Loc))
	}
	return saving >= wanted, nil
}

func recordBytes(entries []packindex.Entry) (n int64) {
	for _, e := range entries {
		n += e.Loc.End() - e.Loc.Off
	}
	return n
}

// savedFraction returns the part of a record that compression saves. It is 1 for an
// unreadable record, so that the rewrite reports the cause.
func (c *packCompression) savedFraction(l packindex.Loc) float64 {
	record, err := c.store.reader.ReadRaw(l, nil)
	if err != nil {
		return 1
	}
	h, err := object.ParseRecordHeader(record)
	if err != nil {
		return 1
	}
	if !h.IsRawContent() {
		return 0
	}
	scratch := object.NewScratch()
	defer scratch.Release()
	h, _ = scratch.Compress(h, record[object.RecordHeaderSize:])
	return float64(h.Size-h.Stored) / float64(len(record))
}

// move copies a record that is still in use. The lock prevents it from reviving one
// that a garbage collection removes.
func (c *packCompression) move(mover *recordMover, e packindex.Entry) error {
	s := c.store
	s.maint.RLock()
	defer s.maint.RUnlock()
	if l, ok := s.index.Find(e.Digest); !ok || l != e.Loc {
		return nil
	}
	if err := c.checkSpace(e.Loc); err != nil {
		return err
	}
	defer mover.close()
	_, err := mover.move(e)
	if errors.Is(err, ErrCorrupt) {
		s.noteDamage(Digest{e.Digest}, e.Loc)
	}
	return err
}

// checkSpace leaves the last free space of the disk to commits.
func (c *packCompression) checkSpace(l packindex.Loc) error {
	if l.End() <= c.spaceUntil {
		return nil
	}
	c.spaceUntil = l.End() + reserveBytes/4
	var fs unix.Statfs_t
	if c.store.Statfs(c.store.dir, &fs) == nil && fs.Blocks > 0 && fs.Bavail*uint64(fs.Bsize) < l.Stored+reserveBytes {
		return unix.ENOSPC
	}
	return nil
}

// exclusively runs a step that removes packs or index runs.
func (c *packCompression) exclusively(step func() error) error {
	s := c.store
	defer s.merger.poke()
	s.maint.Lock()
	defer s.maint.Unlock()
	if s.unrecordedSweep { // the step would make only a part of its decision durable
		return errUnrecordedSweep
	}
	if s.backlog.of(c.seq) == 0 { // a garbage collection removed the pack
		return nil
	}
	return step()
}

// remove makes the copies durable and removes the pack, in the steps of a garbage collection.
func (c *packCompression) remove() error {
	s := c.store
	if left := s.current(s.index.InPack(c.seq)); len(left) > 0 {
		return fmt.Errorf("a rebuild of the index found %d more records; try again", len(left))
	}
	if err := s.index.Failed(); err != nil {
		return err
	}
	pos, err := s.writer.Sync()
	if err != nil {
		return err
	}
	err = s.meta.Update(func(tx *metadb.Tx) error {
		// The pack would count as lost if it stayed the top or the last durable one.
		if err := tx.Put(metadb.BucketEpochs, []byte("top"), metadb.LEBytes(pos.Seq)); err != nil {
			return err
		}
		if err := s.settle(tx, pos); err != nil {
			return err
		}
		return markTrash(tx, c.seq)
	})
	if err != nil {
		return err
	}
	if err := s.trashPacks([]uint64{c.seq}); err != nil {
		return err
	}
	return c.free()
}

// free deletes the pack from the trash and from the index.
func (c *packCompression) free() error {
	s := c.store
	s.reader.Drop(c.seq)
	if err := s.cfg.faults.At("free pack"); err != nil {
		return err
	}
	err := os.Remove(filepath.Join(s.trashDir(), packfile.Name(c.seq)))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return s.endSweep()
}

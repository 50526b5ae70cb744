package packfile

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/fault"
	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packindex"
)

const (
	writeBuffer = 256 << 10
	// MaxOpenObjects is how many objects a pack may have when it is sealed,
	// since the open pack's index lies in memory (about 100 bytes each, and
	// as much again while its run is sorted and written).
	MaxOpenObjects = 256 << 10
)

// Writer appends records to the open pack. Records gather in buf; they
// can be read back from there at once, and are durable after sync.
//
// A failed write loses nothing: what is in buf stays there and the next
// flush writes it at the same offset. After a failed fsync the kernel may
// have dropped the pages, so the writer refuses all further work.
type Writer struct {
	dir        string
	uuid       [16]byte
	maxSize    int64
	MaxObjects int
	index      *packindex.Index
	Sealed     func(f *os.File, seq uint64) error    // takes over the file of a pack that is full
	Hit        func(object.Digest, object.Kind) bool // whether the object is there, and is to stay
	Deferred   func(seq uint64, bytes int64)         // counts a record of AppendDeferred
	Faults     fault.Hook

	mu      sync.Mutex
	synced  sync.Cond // signalled when a sync ends
	f       *os.File  // nil until the first append after a seal
	Seq     uint64
	off     int64 // end of the last record, buffered or not
	flushed int64 // buf belongs here
	durable int64 // up to here the disk has it
	needs   int64 // up to here a commit must see it durable
	zeroed  int64 // end of the file
	started int64 // up to here writeback was started
	buf     []byte
	syncing bool
	failed  error
}

// Position is a place in the sequence of packs.
type Position struct {
	Seq uint64
	Off int64
}

func NewWriter(dir string, uuid [16]byte, maxSize int64, index *packindex.Index) *Writer {
	w := &Writer{dir: dir, uuid: uuid, maxSize: maxSize, MaxObjects: MaxOpenObjects, index: index}
	w.synced.L = &w.mu
	return w
}

// Resume continues pack seq, whose records end at off and are durable.
func (w *Writer) Resume(f *os.File, seq uint64, off, fileSize int64) {
	w.f, w.Seq = f, seq
	w.off, w.flushed, w.durable, w.needs, w.zeroed = off, off, off, off, fileSize
	w.started = off
}

// Append stores one record unless the object is there already, and reports
// whether it was new. h's payload checksum is filled in here. A record that
// rides is kept durable by other means until the next sync covers it.
func (w *Writer) Append(h object.RecordHeader, payload []byte, rides bool) (bool, error) {
	h.PayloadCRC = object.Checksum(payload)
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.appendNew(h, payload, rides)
}

// AppendDeferred is Append for a record that is to be compressed later. It calls
// Deferred before the pack can be sealed.
func (w *Writer) AppendDeferred(h object.RecordHeader, payload []byte) (bool, error) {
	h.PayloadCRC = object.Checksum(payload)
	w.mu.Lock()
	defer w.mu.Unlock()
	fresh, err := w.appendNew(h, payload, false)
	if fresh && err == nil {
		w.Deferred(w.Seq, int64(h.Size))
	}
	return fresh, err
}

func (w *Writer) appendNew(h object.RecordHeader, payload []byte, rides bool) (bool, error) {
	if w.Hit(h.Digest, h.Kind) {
		return false, nil
	}
	if w.failed != nil {
		return false, w.failed
	}
	if err := w.ready(); err != nil {
		return false, err
	}
	if w.Hit(h.Digest, h.Kind) { // ready may have let others in
		return false, nil
	}
	return true, w.appendLocked(h, payload, rides)
}

// Move appends another record of an object that the store has; it takes the
// place of the older one.
func (w *Writer) Move(h object.RecordHeader, payload []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed != nil {
		return w.failed
	}
	if err := w.ready(); err != nil {
		return err
	}
	return w.appendLocked(h, payload, false)
}

func (w *Writer) appendLocked(h object.RecordHeader, payload []byte, rides bool) error {
	at := w.off
	if err := w.write(&h, payload); err != nil {
		return fmt.Errorf("append to %s: %w", Name(w.Seq), err)
	}
	w.startWriteback()
	w.syncAhead()
	if !rides {
		w.needs = w.off
	}
	w.index.Add(h.Digest, packindex.Loc{Pack: w.Seq, Off: at, Stored: h.Stored, Size: h.Size})
	return nil
}

// Current returns the highest pack there is.
func (w *Writer) Current() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Seq
}

// ready sees to it that there is an open pack with room. It may let go of the
// lock for a while.
func (w *Writer) ready() error {
	for w.f != nil && (w.off >= w.maxSize || w.index.OpenCount() >= w.MaxObjects) {
		if w.syncing {
			w.synced.Wait()
			continue
		}
		if err := w.sealLocked(); err != nil {
			return fmt.Errorf("seal %s: %w", Name(w.Seq), err)
		}
	}
	if w.f != nil {
		return nil
	}
	f, err := w.create()
	if err != nil {
		return fmt.Errorf("create pack: %w", err)
	}
	w.Seq++
	w.Resume(f, w.Seq, HeaderSize, HeaderSize)
	return nil
}

func (w *Writer) create() (*os.File, error) {
	if err := w.Faults.At("create pack"); err != nil {
		return nil, err
	}
	f, err := createPack(w.dir, w.Seq+1, w.uuid)
	if err != nil {
		return nil, err
	}
	if err := w.Faults.At("pack created"); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

func (w *Writer) write(h *object.RecordHeader, payload []byte) error {
	total := object.RecordHeaderSize + len(payload)
	if len(w.buf)+total > writeBuffer {
		if err := w.Flush(); err != nil {
			return err
		}
	}
	if total > writeBuffer {
		return w.writeThrough(h, payload)
	}
	var head [object.RecordHeaderSize]byte
	h.Put(head[:])
	w.buf = append(append(w.buf, head[:]...), payload...)
	w.off += int64(total)
	return nil
}

// writeThrough writes a large record past the empty buffer. When it fails
// the offsets stand as before and the next record overwrites the debris.
func (w *Writer) writeThrough(h *object.RecordHeader, payload []byte) error {
	head := make([]byte, object.RecordHeaderSize)
	h.Put(head)
	if _, err := w.f.WriteAt(payload, w.off+object.RecordHeaderSize); err != nil {
		return err
	}
	if err := w.Faults.At("large payload written"); err != nil {
		return err
	}
	if _, err := w.f.WriteAt(head, w.off); err != nil {
		return err
	}
	w.off += object.RecordHeaderSize + int64(len(payload))
	w.flushed = w.off
	w.zeroed = max(w.zeroed, w.off)
	return nil
}

func (w *Writer) Flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	if err := w.Faults.At("write pack"); err != nil {
		return err
	}
	if _, err := w.f.WriteAt(w.buf, w.flushed); err != nil {
		return err
	}
	w.flushed += int64(len(w.buf))
	w.zeroed = max(w.zeroed, w.flushed)
	w.buf = w.buf[:0]
	return nil
}

// sealLocked ends the open pack: cut to its records, fsync, index run. The
// next pack is created when it is needed.
func (w *Writer) sealLocked() error {
	for w.syncing { // the file must stand still
		w.synced.Wait()
	}
	if w.failed != nil || w.f == nil { // another may have sealed it meanwhile
		return w.failed
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if err := w.f.Truncate(w.flushed); err != nil {
		return err
	}
	w.zeroed = w.flushed
	if err := w.Faults.At("fsync full pack"); err != nil {
		return w.fail(err)
	}
	if err := unix.Fsync(int(w.f.Fd())); err != nil {
		return w.fail(err)
	}
	w.durable = w.flushed
	if err := w.Sealed(w.f, w.Seq); err != nil {
		return err
	}
	w.f = nil
	w.synced.Broadcast()
	return nil
}

// Seal ends pack seq if it is the open one.
func (w *Writer) Seal(seq uint64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.Seq != seq {
		return nil
	}
	return w.sealLocked()
}

// WithSealed ends the open pack, if there is one, and runs fn while nothing
// can be appended.
func (w *Writer) WithSealed(fn func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.f != nil {
		if err := w.sealLocked(); err != nil {
			return err
		}
	}
	return fn()
}

// readBuffered copies a record that is not in the file yet. It reports false
// when the record is in a file.
func (w *Writer) readBuffered(l packindex.Loc) ([]byte, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.f == nil || l.Pack != w.Seq || l.Off < w.flushed {
		return nil, false
	}
	from := l.Off - w.flushed
	out := make([]byte, object.RecordHeaderSize+l.Stored)
	copy(out, w.buf[from:])
	return out, true
}

// openFile returns the open pack's file, if l lies in it.
func (w *Writer) openFile(seq uint64) *os.File {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.Seq != seq {
		return nil
	}
	return w.f
}

// End answers the place behind the last record that is in the file.
func (w *Writer) End() Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.f == nil {
		return Position{Seq: w.Seq}
	}
	return Position{w.Seq, w.flushed}
}

// Close flushes, fsyncs and cuts the zeros off.
func (w *Writer) Close() error {
	_, err := w.Sync()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.f == nil {
		return err
	}
	if err == nil {
		err = w.f.Truncate(w.flushed)
	}
	err = errors.Join(err, w.f.Close())
	w.f = nil
	if w.failed == nil {
		w.failed = object.ErrClosed
	}
	return err
}

// Covers reports whether the whole record at l lies before p.
func (p Position) Covers(l packindex.Loc) bool {
	return l.Pack < p.Seq || l.Pack == p.Seq && l.Off+object.RecordHeaderSize+int64(l.Stored) <= p.Off
}

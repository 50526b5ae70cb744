package packfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"skerry.internal/cas/internal/object"
	"skerry.internal/cas/internal/packindex"
)

// Reader reads records of sealed packs and of the open one. At most
// maxPackFiles stay open.
type Reader struct {
	dir     string
	writer  *Writer
	corrupt CorruptFunc

	mu    sync.Mutex
	Files map[uint64]*os.File
}

// CorruptFunc makes the error for a damaged record.
type CorruptFunc func(d object.Digest, l packindex.Loc, reason string) error

func NewReader(dir string, w *Writer, corrupt CorruptFunc) *Reader {
	return &Reader{dir: dir, writer: w, corrupt: corrupt, Files: make(map[uint64]*os.File)}
}

// Keep takes over the file of a sealed pack.
func (r *Reader) Keep(seq uint64, f *os.File) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old := r.Files[seq]; old != nil {
		_ = f.Close()
		return
	}
	r.makeRoom()
	r.Files[seq] = f
}

func (r *Reader) File(seq uint64) (*os.File, error) {
	if f := r.writer.openFile(seq); f != nil {
		return f, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.Files[seq]; f != nil {
		return f, nil
	}
	f, err := os.Open(filepath.Join(r.dir, Name(seq)))
	if err != nil {
		return nil, err
	}
	r.makeRoom()
	r.Files[seq] = f
	return f, nil
}

// Drop lets go of a pack that was removed.
func (r *Reader) Drop(seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.Files[seq]; f != nil {
		_ = f.Close()
		delete(r.Files, seq)
	}
}

// MaxPackFiles bounds the packs that are open at once.
const MaxPackFiles = 128

// makeRoom closes some pack. Whoever reads it opens it again.
func (r *Reader) makeRoom() {
	for seq, f := range r.Files {
		if len(r.Files) < MaxPackFiles {
			return
		}
		_ = f.Close()
		delete(r.Files, seq)
	}
}

// Read returns the verified content of the object d at l.
func (r *Reader) Read(d object.Digest, l packindex.Loc, s *object.Scratch) ([]byte, error) {
	corrupt := func(reason string) error { return r.corrupt(d, l, reason) }
	if l.Stored > object.MaxObjectSize {
		return nil, corrupt("index names an impossible size")
	}
	raw, err := r.ReadRaw(l, s)
	if errors.Is(err, io.EOF) || errors.Is(err, os.ErrNotExist) {
		return nil, corrupt("pack is missing or cut off")
	}
	if Unreadable(err) {
		return nil, corrupt(err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", d, err)
	}
	h, err := object.ParseRecordHeader(raw)
	if err != nil {
		return nil, corrupt(err.Error())
	}
	if h.Digest != d || h.Stored != l.Stored {
		return nil, corrupt("a different object is at that offset")
	}
	content, err := h.OpenInto(raw[object.RecordHeaderSize:], s)
	if err != nil {
		return nil, corrupt(err.Error())
	}
	return content, nil
}

func (r *Reader) ReadRaw(l packindex.Loc, s *object.Scratch) ([]byte, error) {
	if raw, ok := r.writer.readBuffered(l); ok {
		return raw, nil
	}
	raw := s.Stored(object.RecordHeaderSize + l.Stored)
	for {
		f, err := r.File(l.Pack)
		if err != nil {
			return nil, err
		}
		n, err := f.ReadAt(raw, l.Off)
		if n == len(raw) {
			return raw, nil
		}
		if !errors.Is(err, os.ErrClosed) { // else makeRoom chose it
			return nil, err
		}
	}
}

func (r *Reader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	var errs []error
	for seq, f := range r.Files {
		errs = append(errs, f.Close())
		delete(r.Files, seq)
	}
	return errors.Join(errs...)
}

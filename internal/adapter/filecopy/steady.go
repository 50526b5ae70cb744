package filecopy

import (
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"time"
)

// ErrChanged is the cause of an *fs.PathError for a file whose bytes may be from several versions.
var ErrChanged = errors.New("changed while it was read, and was not copied; copy it again when nothing writes to it")

// checkEvery limits the bytes that are read in vain from a file that keeps changing.
const checkEvery = 8 << 20

// steadyFile is a regular file that must not change while it is read.
type steadyFile struct {
	file   *os.File
	name   string
	before fs.FileInfo
	// recent is set if the times cannot show a change: they are coarse, and a write that is in
	// flight has already set them. Such a file is read twice.
	recent bool
	count  int64
	sum    uint32
}

// Steady returns f, which has not been read yet. If it is a regular file and changes, reading
// ends with ErrChanged instead of io.EOF.
func Steady(f *os.File, name string) io.ReadCloser {
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
		return newSteadyFile(f, name, info)
	}
	return f
}

func newSteadyFile(f *os.File, name string, info fs.FileInfo) *steadyFile {
	last := max(info.ModTime().UnixNano(), stampOf(info).changed)
	return &steadyFile{file: f, name: name, before: info, recent: time.Since(time.Unix(0, last)) < settleTime}
}

// Read implements io.Reader.
func (s *steadyFile) Read(p []byte) (int, error) {
	n, err := s.file.Read(p)
	if s.count += int64(n); s.recent {
		s.sum = crc32.Update(s.sum, crc32.IEEETable, p[:n])
	}
	switch {
	case errors.Is(err, io.EOF):
		if err := s.verify(); err != nil {
			return n, err
		}
	case err == nil && s.count%checkEvery < int64(n):
		err = s.checkStamp()
	}
	return n, err
}

// Close implements io.Closer.
func (s *steadyFile) Close() error { return s.file.Close() }

// verify checks what has been read. A file in /proc differs each time, and its size is not its length.
func (s *steadyFile) verify() error {
	if s.recent && s.count == s.before.Size() {
		if err := awaitWrites(s.file); err != nil {
			return err
		}
		again, buffer := crc32.NewIEEE(), buffers.Get().(*[64 << 10]byte)
		defer buffers.Put(buffer)
		if _, err := io.CopyBuffer(again, io.NewSectionReader(s.file, 0, s.count), buffer[:]); err != nil {
			return err
		}
		if again.Sum32() != s.sum {
			return s.changed()
		}
	}
	return s.checkStamp()
}

func (s *steadyFile) checkStamp() error {
	now, err := s.file.Stat()
	if err == nil && (now.Size() != s.before.Size() || !now.ModTime().Equal(s.before.ModTime()) || stampOf(now) != stampOf(s.before)) {
		return s.changed()
	}
	return err
}

func (s *steadyFile) changed() error { return &fs.PathError{Op: "copy", Path: s.name, Err: ErrChanged} }

// readRest fills p with the last bytes of the size that the file had at first, and verifies it.
func (s *steadyFile) readRest(p []byte) error {
	if _, err := io.ReadFull(s, p); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return s.changed()
	} else if err != nil {
		return err
	}
	return s.verify()
}

// changedFile returns the *fs.PathError in err if its cause is ErrChanged, or else nil.
func changedFile(err error) *fs.PathError {
	if at, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(at, ErrChanged) {
		return at
	}
	return nil
}

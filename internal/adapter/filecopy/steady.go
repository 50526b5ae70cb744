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

// steadyFile is a regular file whose bytes must not change while it is read. It may grow, as a log does.
type steadyFile struct {
	file   *os.File
	name   string
	before fs.FileInfo
	// recent is set if the times cannot show a change: they are coarse, and a write that is in
	// flight has already set them. Such a file is read twice.
	recent bool
	// sum is the checksum of the count bytes that have been read from the offset start.
	start, count int64
	sum          uint32
}

// Steady returns the rest of f. If it is a regular file and is rewritten or truncated, reading
// ends with ErrChanged instead of io.EOF.
func Steady(f *os.File, name string) io.ReadCloser {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return f
	}
	s := newSteadyFile(f, name, info)
	if s.start, err = f.Seek(0, io.SeekCurrent); err != nil {
		return f
	}
	return s
}

func newSteadyFile(f *os.File, name string, info fs.FileInfo) *steadyFile {
	last := max(info.ModTime().UnixNano(), stampOf(info).changed)
	return &steadyFile{file: f, name: name, before: info, recent: time.Since(time.Unix(0, last)) < settleTime}
}

// Read implements io.Reader.
func (s *steadyFile) Read(p []byte) (int, error) {
	n, err := s.file.Read(p)
	s.count, s.sum = s.count+int64(n), crc32.Update(s.sum, crc32.IEEETable, p[:n])
	switch {
	case errors.Is(err, io.EOF):
		if err := s.verify(); err != nil {
			return n, err
		}
	case err == nil && s.count%checkEvery < int64(n):
		_, err = s.checkStamp()
	}
	return n, err
}

// Close implements io.Closer.
func (s *steadyFile) Close() error { return s.file.Close() }

// verify checks what has been read. A file in /proc differs each time, and its size is not its length.
func (s *steadyFile) verify() error {
	touched, err := s.checkStamp()
	if err != nil || !touched && (!s.recent || s.start+s.count != s.before.Size()) {
		return err
	}
	if err := awaitWrites(s.file); err != nil {
		return err
	}
	again, buffer := crc32.NewIEEE(), buffers.Get().(*[64 << 10]byte)
	defer buffers.Put(buffer)
	if _, err := io.CopyBuffer(again, io.NewSectionReader(s.file, s.start, s.count), buffer[:]); err != nil {
		return err
	}
	if again.Sum32() != s.sum {
		return s.changed()
	}
	_, err = s.checkStamp()
	return err
}

// checkStamp fails if the file was written without growing. touched means that it has grown, or has
// a new name, mode or owner. Only a second read can tell that from a change of its bytes.
func (s *steadyFile) checkStamp() (touched bool, _ error) {
	now, err := s.file.Stat()
	if err == nil && now.Size() == s.before.Size() && !now.ModTime().Equal(s.before.ModTime()) { // an append sets the time before the size
		if err = awaitWrites(s.file); err == nil {
			now, err = s.file.Stat()
		}
	}
	switch {
	case err != nil:
		return false, err
	case now.Size() > s.before.Size():
		return true, nil
	case now.Size() < s.before.Size() || !now.ModTime().Equal(s.before.ModTime()):
		return true, s.changed()
	}
	return stampOf(now) != stampOf(s.before), nil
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

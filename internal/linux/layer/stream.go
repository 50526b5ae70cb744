package layer

import (
	"archive/tar"
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// frameHeaderSize holds a length and the number of a file in the pool. If that is 0, the bytes follow.
// An archive's own bytes are always inside frames, so an image cannot name a file of the pool.
const frameHeaderSize = 16

// Stream sends a tar archive to the helper.
type Stream struct{ out *bufio.Writer }

// Write sends the archive's next bytes.
func (s Stream) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := s.Pooled(0, int64(len(p))); err != nil {
		return 0, err
	}
	return s.out.Write(p)
}

// Pooled stands for the content of an entry with PlainContent.
func (s Stream) Pooled(number uint64, size int64) error {
	header := binary.LittleEndian.AppendUint64(s.out.AvailableBuffer(), uint64(size))
	_, err := s.out.Write(binary.LittleEndian.AppendUint64(header, number))
	return err
}

// PlainContent reports whether the bytes after a header are exactly those of a file that is not empty.
func PlainContent(h *tar.Header) bool {
	for key := range h.PAXRecords {
		if strings.HasPrefix(key, "GNU.sparse.") {
			return false
		}
	}
	return h.Typeflag == tar.TypeReg && h.Size > 0
}

// UnpackStream is Unpack for the archive that write sends. pool is "" if it sends no pooled file.
func (h Host) UnpackStream(ctx context.Context, dir string, pool Pool, limit Size, write func(Stream) error) (Size, error) {
	if err := h.mkdir(dir, 0o755); err != nil {
		return Size{}, err
	}
	if pool != "" && h.Sharing == Metacopy {
		if err := pool.attach(dir); err != nil {
			return Size{}, err
		}
	}
	out, in, err := os.Pipe()
	if err != nil {
		return Size{}, err
	}
	written := make(chan error, 1)
	go func() {
		defer in.Close()
		written <- sendStream(in, write)
	}()
	size, err := job{Op: opUnpack, Root: Root{Host: h, Dir: dir}, Pool: pool, Limit: limit}.run(ctx, out, appender(dir+impliedSuffix))
	_ = out.Close()
	if writeErr := <-written; writeErr != nil && (err == nil || !errors.Is(writeErr, unix.EPIPE)) {
		return Size{}, writeErr
	}
	return size, err
}

func sendStream(to io.Writer, write func(Stream) error) error {
	s := Stream{bufio.NewWriterSize(to, 64<<10)}
	if err := write(s); err != nil {
		return err
	}
	return s.out.Flush()
}

var errMisplacedFile = errors.New("a stored file does not match its header")

// frames is the helper's end of a Stream. A pooled file reads as zeros.
type frames struct {
	in *bufio.Reader
	// left and number are those of the current frame.
	left   int64
	number uint64
	// skipped is the position that Seek reports.
	skipped int64
}

// next starts a frame, which may be a pooled file only if it has that size.
func (f *frames) next(size int64) error {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(f.in, header[:]); err != nil {
		return err
	}
	f.left = int64(binary.LittleEndian.Uint64(header[:]))
	f.number = binary.LittleEndian.Uint64(header[8:])
	if f.left <= 0 || f.number != 0 && f.left != size {
		return errMisplacedFile
	}
	return nil
}

// pooled returns the number of the file that has the content after h, or 0.
func (f *frames) pooled(h *tar.Header) (uint64, error) {
	if f.left > 0 || !PlainContent(h) {
		return 0, nil
	}
	err := f.next(h.Size)
	return f.number, err
}

func (f *frames) Read(p []byte) (n int, err error) {
	if len(p) == 0 {
		return 0, nil
	}
	if f.left == 0 {
		if err := f.next(0); err != nil {
			return 0, err
		}
	}
	n = int(min(int64(len(p)), f.left))
	if f.number == 0 {
		n, err = f.in.Read(p[:n])
	} else {
		clear(p[:n])
	}
	f.left -= int64(n)
	return n, err
}

// Seek lets archive/tar skip a pooled file. It reads what was not skipped.
func (f *frames) Seek(offset int64, whence int) (int64, error) {
	if whence != io.SeekCurrent || offset < 0 {
		return 0, errors.ErrUnsupported
	}
	if f.number != 0 {
		n := min(offset, f.left)
		f.left -= n
		f.skipped += n
	}
	return f.skipped, nil
}

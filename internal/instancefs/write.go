package instancefs

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// WriteFrame sends data with its length. An empty frame ends the content, so that an upload
// that breaks off is not taken for a whole one.
func WriteFrame(w io.Writer, data []byte) error {
	if err := binary.Write(w, binary.LittleEndian, uint32(len(data))); err != nil || len(data) == 0 {
		return err
	}
	_, err := w.Write(data)
	return err
}

type frameReader struct {
	from  io.Reader
	left  uint32
	ended bool
}

func (r *frameReader) Read(b []byte) (n int, err error) {
	if r.left == 0 && !r.ended {
		err = binary.Read(r.from, binary.LittleEndian, &r.left)
		r.ended = err == nil && r.left == 0
	}
	if r.ended {
		return 0, io.EOF
	}
	if err == nil {
		n, err = r.from.Read(b[:min(uint32(len(b)), r.left)])
		r.left -= uint32(n)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// write follows a link at the path, and replaces the file only when all content has come.
func (r Request) write(content io.Reader) error {
	name := r.Path
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		name = resolved
	}
	mode, owner := cmp.Or(r.Mode, 0o644), (*syscall.Stat_t)(nil)
	if info, err := os.Stat(name); err == nil {
		if err := unix.Access(name, unix.W_OK); err != nil || info.IsDir() {
			return &os.PathError{Op: "write", Path: r.Path, Err: cmp.Or(err, error(syscall.EISDIR))}
		}
		if !info.Mode().IsRegular() || unix.Access(filepath.Dir(name), unix.W_OK) != nil {
			return overwrite(name, content)
		}
		owner = info.Sys().(*syscall.Stat_t)
		mode = cmp.Or(r.Mode, owner.Mode&0o7777)
	}
	return replace(name, content, mode, owner)
}

func overwrite(name string, content io.Reader) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, f.Close())
}

// replace gives the file to owner, if that is set and allowed.
func replace(name string, content io.Reader, mode uint32, owner *syscall.Stat_t) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(name), ".upload-*")
	if err == nil {
		if _, err = io.Copy(f, content); owner != nil {
			_ = f.Chown(int(owner.Uid), int(owner.Gid))
		}
		if err = cmp.Or(err, unix.Fchmod(int(f.Fd()), mode), f.Close()); err == nil {
			err = unix.Rename(f.Name(), name)
		}
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok { // without the temporary name
		return &os.PathError{Op: "write", Path: name, Err: errno}
	}
	return err
}

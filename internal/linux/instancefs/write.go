package instancefs

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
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

// The names of files that are being written. A watch hides them, and knows from the
// prefix whether the file is new.
const (
	uploadPrefix    = ".skerry-upload-"
	newUploadPrefix = uploadPrefix + "new-"
)

// write follows a link at the path, and replaces the file only when all content has come.
func (r Request) write(content io.Reader) error {
	name := r.Path
	if resolved, err := filepath.EvalSymlinks(name); err == nil {
		name = resolved
	}
	mode, o := cmp.Or(r.Mode, 0o644), r.owner
	if info, err := os.Stat(name); err == nil {
		if err := unix.Access(name, unix.W_OK); err != nil || info.IsDir() {
			return &os.PathError{Op: "write", Path: r.Path, Err: cmp.Or(err, error(syscall.EISDIR))}
		}
		if !info.Mode().IsRegular() || unix.Access(filepath.Dir(name), unix.W_OK) != nil {
			return r.overwrite(name, content)
		}
		old := info.Sys().(*syscall.Stat_t)
		mode, o = cmp.Or(r.Mode, old.Mode&0o7777), cmp.Or(o, &owner{int(old.Uid), int(old.Gid)})
	}
	return r.replace(name, content, mode, o)
}

func (r Request) overwrite(name string, content io.Reader) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_TRUNC|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return err
	}
	for _, attribute := range attributeNames(name) {
		_ = unix.Removexattr(name, attributePrefix+attribute)
	}
	_, err = io.Copy(f, content)
	return errors.Join(err, r.setAttributes(f), f.Close())
}

// replace gives the file to o, if that is allowed.
func (r Request) replace(name string, content io.Reader, mode uint32, o *owner) error {
	if err := r.owner.mkdirAll(filepath.Dir(name)); err != nil {
		return err
	}
	prefix := uploadPrefix
	if _, err := os.Lstat(name); err != nil {
		prefix = newUploadPrefix
	}
	f, err := os.CreateTemp(filepath.Dir(name), prefix)
	if err == nil {
		if _, err = io.Copy(f, content); o != nil {
			_ = f.Chown(o.uid, o.gid)
		}
		if err = cmp.Or(err, r.setAttributes(f), unix.Fchmod(int(f.Fd()), mode), f.Close()); err == nil {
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

func (r Request) setAttributes(f *os.File) error {
	for name, value := range r.Attributes {
		if err := unix.Fsetxattr(int(f.Fd()), attributePrefix+name, []byte(value), 0); err != nil {
			return &Failure{Errno: failureOf(err).Errno, Field: "attributes", Message: fmt.Sprintf("the file system refuses the attribute %q: %v", name, err),
				Remedy: "use fewer or no attributes, or write the file elsewhere"}
		}
	}
	return nil
}

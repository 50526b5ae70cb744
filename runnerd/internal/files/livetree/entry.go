package livetree

import (
	"errors"
	"io/fs"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
)

func (c *Cursor) stat(name string) (cas.Entry, error) {
	var st unix.Stat_t
	if err := call(func() error { return unix.Fstatat(c.current(), name, &st, unix.AT_SYMLINK_NOFOLLOW) }); err != nil {
		return cas.Entry{}, err
	}
	return c.entry(name, &st)
}

func (c *Cursor) entry(name string, st *unix.Stat_t) (e cas.Entry, err error) {
	e = cas.Entry{Name: name, Mode: st.Mode & 0o777, MTime: time.Unix(st.Mtim.Unix())}
	switch kind := st.Mode & unix.S_IFMT; {
	case kind == unix.S_IFREG:
		e.Type, e.Size = cas.TypeFile, st.Size
	case kind == unix.S_IFDIR && st.Dev == c.device:
		e.Type = cas.TypeDir
	case kind == unix.S_IFLNK:
		err = call(func() error {
			var target [unix.PathMax]byte
			n, err := unix.Readlinkat(c.current(), name, target[:])
			e.Type, e.Target = cas.TypeSymlink, string(target[:max(n, 0)])
			return err
		})
	default:
		err = fs.ErrNotExist
	}
	return e, err
}

func openAt(dir int, name string, flags int) (fd int, st unix.Stat_t, err error) {
	if name == ".." {
		return -1, st, cas.ErrOutside
	}
	err = call(func() (err error) {
		if fd, err = unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0); err != nil {
			return err
		}
		if err = unix.Fstat(fd, &st); err != nil {
			_ = unix.Close(fd)
		}
		return err
	})
	return fd, st, err
}

// call retries an interrupted system call. It returns fs.ErrNotExist if the name
// does not refer to the expected type of file.
func call(f func() error) error {
	err := f()
	for errors.Is(err, unix.EINTR) {
		err = f()
	}
	for _, replaced := range [...]error{unix.ELOOP, unix.ENOTDIR, unix.ENXIO, unix.EINVAL, unix.ESTALE, unix.ENAMETOOLONG} {
		if errors.Is(err, replaced) {
			return fs.ErrNotExist
		}
	}
	return err
}

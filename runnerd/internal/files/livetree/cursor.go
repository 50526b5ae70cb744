package livetree

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
)

// MaxDepth limits directory nesting, and so the descriptors of a Cursor.
const MaxDepth = 256

// ErrTooDeep means that a directory is nested more than MaxDepth levels.
var ErrTooDeep = errors.New("directory is nested too deeply")

// Cursor keeps the directories on the last used path open. Its methods take paths
// relative to the root. It is not safe for concurrent use.
type Cursor struct {
	device uint64
	dirs   []int    // the root, then one descriptor per name
	names  []string // the path of the current directory
}

const dirFlags = unix.O_PATH | unix.O_DIRECTORY

// Open returns a cursor for the trusted host path root.
func Open(root string) (*Cursor, error) {
	fd, st, err := openAt(unix.AT_FDCWD, root, dirFlags)
	if err != nil {
		return nil, err
	}
	return &Cursor{device: st.Dev, dirs: []int{fd}}, nil
}

// Close releases the cursor. Files that it opened stay open.
func (c *Cursor) Close() {
	c.ascendTo(0)
	_ = unix.Close(c.dirs[0])
}

func (c *Cursor) current() int { return c.dirs[len(c.names)] }

func (c *Cursor) ascendTo(depth int) {
	for _, fd := range c.dirs[depth+1:] {
		_ = unix.Close(fd)
	}
	c.dirs, c.names = c.dirs[:depth+1], c.names[:depth]
}

func (c *Cursor) descend(name string) error {
	if len(c.names) == MaxDepth {
		return ErrTooDeep
	}
	fd, st, err := openAt(c.current(), name, dirFlags)
	if err != nil {
		return err
	}
	if st.Dev != c.device {
		_ = unix.Close(fd)
		return fs.ErrNotExist
	}
	c.dirs, c.names = append(c.dirs, fd), append(c.names, name)
	return nil
}

func (c *Cursor) moveTo(dir string) error {
	names := slices.DeleteFunc(strings.Split(dir, "/"), func(name string) bool { return name == "" || name == "." })
	common := 0
	for common < min(len(names), len(c.names)) && names[common] == c.names[common] {
		common++
	}
	c.ascendTo(common)
	for _, name := range names[common:] {
		if err := c.descend(name); err != nil {
			return err
		}
	}
	return nil
}

// ReadDir returns a directory's entries in name order, without digests.
// A symlink in the path is fs.ErrNotExist.
func (c *Cursor) ReadDir(ctx context.Context, dir string) ([]cas.Entry, error) {
	if err := c.moveTo(dir); err != nil {
		return nil, err
	}
	fd, _, err := openAt(c.current(), ".", unix.O_RDONLY)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), dir)
	defer func() { _ = f.Close() }()
	names, err := f.Readdirnames(0)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	entries := make([]cas.Entry, 0, len(names))
	for _, name := range slices.Compact(names) { // a concurrent rename can repeat a name
		switch e, err := c.stat(name); {
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case err == nil:
			entries = append(entries, e)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return entries, ctx.Err()
}

// OpenFile opens a regular file without blocking and returns its current entry.
// Any other type, and a symlink in the path, is fs.ErrNotExist.
func (c *Cursor) OpenFile(p string) (*os.File, cas.Entry, error) {
	fd, e, err := c.openRegular(p)
	if err != nil {
		return nil, e, err
	}
	return os.NewFile(uintptr(fd), e.Name), e, nil
}

// Scan passes a file to add in pieces of buf, up to its size when opened. It
// needs fewer system calls than OpenFile.
func (c *Cursor) Scan(p string, buf []byte, add func([]byte) error) error {
	fd, e, err := c.openRegular(p)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	for left, n := e.Size, 0; left > 0 && err == nil; left -= int64(n) {
		err = call(func() (err error) {
			n, err = unix.Read(fd, buf[:min(left, int64(len(buf)))])
			return err
		})
		if n <= 0 {
			break
		}
		err = add(buf[:n])
	}
	return err
}

func (c *Cursor) openRegular(p string) (int, cas.Entry, error) {
	dir, name := path.Split(p)
	if err := c.moveTo(dir); err != nil {
		return -1, cas.Entry{}, err
	}
	fd, st, err := openAt(c.current(), name, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY)
	if err != nil {
		return -1, cas.Entry{}, err
	}
	e, err := c.entry(name, &st)
	if err != nil || e.Type != cas.TypeFile {
		_ = unix.Close(fd)
		return -1, cas.Entry{}, fs.ErrNotExist
	}
	return fd, e, nil
}

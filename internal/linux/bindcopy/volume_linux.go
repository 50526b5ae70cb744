package bindcopy

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Volume is a copy on a runner. Instances change it concurrently, so no access follows a link.
type Volume struct {
	// Dir has the files in its subdirectory "data". Instances see nothing else.
	Dir string
	// OnDisk translates an instance's ids.
	OnDisk func(uid, gid int) (int, int)
}

// place is a name in an open directory.
type place struct {
	dir  int
	base string
}

func gone(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// at calls use with the place of a name. With create, it makes missing parents.
func (v Volume) at(name string, create bool, use func(place) error) error {
	dir, err := os.Open(v.Dir)
	if err != nil {
		return err
	}
	for base := range strings.SplitSeq(path.Dir("data/"+name), "/") {
		p := place{int(dir.Fd()), base}
		next, err := p.open(unix.O_DIRECTORY)
		if create && errors.Is(err, unix.ENOENT) {
			next, err = v.mkdir(p, Entry{})
		}
		dir.Close()
		if err != nil {
			return err
		}
		dir = next
	}
	defer dir.Close()
	return use(place{int(dir.Fd()), path.Base(name)})
}

func (p place) open(flags int) (*os.File, error) {
	fd, err := unix.Openat(p.dir, p.base, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), p.base), nil
}

// stat describes the descriptor itself if base is empty.
func (p place) stat() (st unix.Statx_t, err error) {
	err = unix.Statx(p.dir, p.base, unix.AT_SYMLINK_NOFOLLOW|unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st)
	return st, err
}

func timeOf(t unix.StatxTimestamp) time.Time { return time.Unix(t.Sec, int64(t.Nsec)) }

func (p place) stamp() (Stamp, error) {
	st, err := p.stat()
	if err != nil {
		return Stamp{}, err
	}
	mode := fs.FileMode(st.Mode).Perm()
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		s := NewStamp(File, mode, int64(st.Size), timeOf(st.Mtime), "")
		s.Changed = timeOf(st.Ctime).UnixNano()
		s.Inode = st.Ino + uint64(timeOf(st.Btime).UnixNano()) // a new file can get the number of a deleted one
		return s, nil
	case unix.S_IFDIR:
		if st.Mode&unix.S_ISGID != 0 {
			mode |= fs.ModeSetgid
		}
		if st.Mode&unix.S_ISVTX != 0 {
			mode |= fs.ModeSticky
		}
		return Stamp{Type: Directory, Mode: mode}, nil
	case unix.S_IFLNK:
		target := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(p.dir, p.base, target)
		return Stamp{Type: Symlink, Link: string(target[:max(n, 0)])}, err
	}
	return Stamp{Type: Other}, nil
}

// walk visits a name, and then what is below it.
func (p place) walk(name string, visit func(place, Entry) error) error {
	if len(name) > maxName {
		return unix.ENAMETOOLONG
	}
	s, err := p.stamp()
	if err != nil {
		return err
	}
	if err := visit(p, Entry{Name: name, Stamp: s}); err != nil || s.Type != Directory {
		return err
	}
	dir, err := p.open(unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dir.Close()
	bases, err := dir.Readdirnames(-1)
	for _, base := range bases {
		if err := (place{int(dir.Fd()), base}).walk(name+"/"+base, visit); err != nil && !gone(err) {
			return err
		}
	}
	return err
}

// each skips the names of a listing that do not exist.
func (v Volume) each(names io.Reader, use func(p place, name string) error) error {
	return ReadListing(names, func(e Entry) error {
		err := v.at(e.Name, false, func(p place) error { return use(p, e.Name) })
		if err != nil && !gone(err) {
			return fmt.Errorf("read %.200q: %w", e.Name, err)
		}
		return nil
	})
}

// List writes a listing of the trees that another listing names.
func (v Volume) List(names io.Reader, out io.Writer) error {
	write := Writer(out)
	return v.each(names, func(p place, name string) error {
		return p.walk(name, func(_ place, e Entry) error { return write(e, nil) })
	})
}

// Fetch writes the regular files that a listing names.
func (v Volume) Fetch(names io.Reader, out io.Writer) error {
	write := Writer(out)
	return v.each(names, func(p place, name string) error {
		f, err := p.open(unix.O_RDONLY)
		if err != nil {
			return err
		}
		defer f.Close()
		s, err := place{dir: int(f.Fd())}.stamp()
		if err != nil || s.Type != File {
			return err
		}
		return write(Entry{Name: name, Stamp: s}, f)
	})
}

package layer

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

var errMoved = errors.New("a directory was moved while it was read")

// level is a directory on the way from the root to the working directory.
type level struct {
	name  string
	stat  unix.Stat_t
	names []string
}

// walk calls visit for everything in the helper's root directory, children first, with the
// parent as the working directory. It holds no descriptor, so any depth is possible.
func walk(visit func(name string, st *unix.Stat_t) error) error {
	root, err := enter("/")
	stack := []level{root}
	for err == nil || errors.Is(err, fs.ErrNotExist) && len(stack) > 0 {
		top := &stack[len(stack)-1]
		var st unix.Stat_t
		if len(top.names) == 0 {
			if stack = stack[:len(stack)-1]; len(stack) == 0 {
				return nil
			}
			if unix.Chdir("..") != nil || unix.Stat(".", &st) != nil || st.Ino != stack[len(stack)-1].stat.Ino {
				return errMoved
			}
			err = visit(top.name, &top.stat)
			continue
		}
		name := top.names[0]
		top.names = top.names[1:]
		if err = unix.Lstat(name, &st); err != nil {
			continue
		}
		if st.Mode&unix.S_IFMT != unix.S_IFDIR {
			err = visit(name, &st)
			continue
		}
		var next level
		if next, err = enter(name); err == nil {
			stack = append(stack, next)
		}
	}
	return err
}

// enter lists a directory and makes it the working directory.
func enter(name string) (l level, err error) {
	fd, err := unix.Open(name, dirFlags, 0)
	if err != nil {
		return l, err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	if l.names, err = dir.Readdirnames(-1); err != nil {
		return l, err
	}
	l.name = name
	return l, errors.Join(unix.Fstat(fd, &l.stat), unix.Fchdir(fd))
}

func (j job) usage() (size Size, err error) {
	copied := j.Root.readOrigins()
	if err := confine(j.Root.upper()); err != nil {
		return Size{}, err
	}
	for range 5 {
		size = Size{}
		seen := links{}
		err = walk(func(name string, st *unix.Stat_t) error {
			if !copied.untouched(st) {
				size.count(seen, name, st)
			}
			return nil
		})
		if !errors.Is(err, errMoved) {
			break
		}
	}
	return size, err
}

// count adds an inode, unless it has been seen under another name.
func (s *Size) count(seen links, name string, st *unix.Stat_t) {
	if seen.first(st, name) == "" {
		s.Bytes += st.Blocks * 512
		s.Inodes++
	}
}

func (j job) empty() error {
	if err := confine(j.Root.Dir); err != nil {
		return err
	}
	return walk(func(name string, st *unix.Stat_t) error {
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return at(name, unix.Rmdir(name))
		}
		return at(name, unix.Unlink(name))
	})
}

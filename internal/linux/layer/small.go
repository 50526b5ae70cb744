package layer

import (
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Limits of a smallWalk. Each level of directories takes a descriptor.
const smallEntries, smallDepth = 256, 16

// smallWalk is walk for a tree so small that starting the helper would cost more than the work.
// It uses one name at a time and follows no link. Its methods return false after any error or
// at a limit, and the helper then does the work.
type smallWalk struct {
	// visit gets everything below the top, children first.
	visit func(parent int, name string, st *unix.Stat_t) bool
	read  int
}

func (w *smallWalk) below(parent int, name string, depth int) bool {
	if depth == smallDepth {
		return false
	}
	fd, err := unix.Openat(parent, name, dirFlags, 0)
	if err != nil {
		return false
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(smallEntries - w.read + 1)
	w.read += len(names)
	if w.read > smallEntries || err != nil && err != io.EOF { //nolint:errorlint // os does not wrap it
		return false
	}
	for _, name := range names {
		if !w.entry(fd, name, depth) {
			return false
		}
	}
	return true
}

func (w *smallWalk) entry(parent int, name string, depth int) bool {
	var st unix.Stat_t
	if unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return false
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR && !w.below(parent, name, depth+1) {
		return false
	}
	return w.visit(parent, name, &st)
}

// removeSmall deletes dir. If it returns false, any part may remain.
func removeSmall(dir string) bool {
	w := smallWalk{visit: func(parent int, name string, st *unix.Stat_t) bool {
		if st.Mode&unix.S_IFMT == unix.S_IFDIR {
			return unix.Unlinkat(parent, name, unix.AT_REMOVEDIR) == nil
		}
		return unix.Unlinkat(parent, name, 0) == nil
	}}
	return w.below(unix.AT_FDCWD, dir, 0) && unix.Rmdir(dir) == nil
}

// measureSmall returns the size of everything in dir.
func measureSmall(dir string) (size Size, ok bool) {
	seen := links{}
	w := smallWalk{visit: func(_ int, name string, st *unix.Stat_t) bool {
		size.count(seen, name, st)
		return true
	}}
	ok = w.below(unix.AT_FDCWD, dir, 0)
	return size, ok
}

package cas

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/cas/internal/chunking"
	"skerry.internal/cas/internal/object"
)

// readTries is how often a file that changes while it is read is read again.
const readTries = 3

// classify says what an error at an entry means: a reason to skip it, that it
// is gone, or that the walk cannot go on.
func classify(err error) (reason SkipReason, gone bool, fatal error) {
	switch {
	case errors.Is(err, unix.ENOENT):
		return 0, true, nil
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return SkipPermission, false, nil
	case errors.Is(err, unix.EXDEV):
		return SkipMount, false, nil
	case errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ENXIO),
		errors.Is(err, unix.EISDIR), errors.Is(err, unix.EINVAL), errors.Is(err, errMoved):
		return SkipChanged, false, nil
	case errors.Is(err, unix.EMFILE), errors.Is(err, unix.ENFILE), errors.Is(err, unix.ENOMEM), errors.Is(err, unix.EBADF):
		return 0, false, err
	default:
		return SkipUnreadable, false, nil
	}
}

func lstatAt(dirfd int, name string) (statID, error) {
	var st unix.Stat_t
	for {
		err := unix.Fstatat(dirfd, name, &st, unix.AT_SYMLINK_NOFOLLOW)
		if err != unix.EINTR {
			return statIDOf(&st), err
		}
	}
}

// listNames returns the sorted names in a directory.
func listNames(fd int) ([]string, error) {
	// Btrfs omits the names that were added after the last open or seek.
	if _, err := unix.Seek(fd, 0, unix.SEEK_SET); err != nil {
		return nil, err
	}
	buf := make([]byte, 32<<10)
	var names []string
	for {
		n, err := unix.ReadDirent(fd, buf)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return nil, err
		}
		if n == 0 {
			slices.Sort(names)
			return slices.Compact(names), nil
		}
		_, _, names = unix.ParseDirent(buf[:n], -1, names)
	}
}

// read fills entry i of d, a file or symlink. Of what it was before only the
// chunk list is of use. It looks at most readTries times at something that keeps changing.
func (w *walker) read(d *dirWork, fd, i int) {
	n := &d.entries[i]
	now := w.clock() // before the content is read: see statID.racy
	w.unlock(d.ref, fd, n.name, &n.id)
	for try := 1; ; try++ {
		stable, err := w.readOnce(n, fd)
		var store *object.StoreError
		if errors.As(err, &store) {
			w.fail(store.Err)
			return
		}
		if err == nil && stable {
			n.racy = n.id.racy(now) || w.opt.Writers.mayHaveOpen(n.id.ino)
			return
		}
		if try < readTries && !errors.Is(err, errBeingWritten) {
			id, statErr := lstatAt(fd, n.name)
			if statErr != nil {
				d.lostRead(w, n, statErr)
				return
			}
			w.giveBack(n.attrs.bytes())
			*n = node{name: n.name, id: id, file: n.lastContent(&id)}
			continue
		}
		d.lostRead(w, n, err)
		return
	}
}

// lostRead ends the reading of an entry that did not succeed. A file of which
// there is a last reading is kept, marked as unstable.
func (d *dirWork) lostRead(w *walker, n *node, err error) {
	n.racy = true
	reason, gone, fatal := classify(err)
	if errors.Is(err, errBeingWritten) || (err == nil || reason == SkipChanged) && w.opt.Writers.active() {
		w.giveBack(n.attrs.bytes())
		*n = node{name: n.name, inFlux: true}
		return
	}
	if err == nil {
		n.file = firstNonNil(n.file)
		n.file.unstable = true
		return
	}
	switch {
	case fatal != nil:
		w.fail(fatal)
	case gone:
		n.name = ""
	default:
		*n = node{name: n.name, id: n.id, skip: reason, racy: true}
	}
}

func firstNonNil(x *fileExtra) *fileExtra {
	if x == nil {
		return &fileExtra{}
	}
	return x
}

// readOnce reads the entry as what n.id says it is and reports whether it
// stayed the same meanwhile.
func (w *walker) readOnce(n *node, dirfd int) (stable bool, err error) {
	switch {
	case n.id.isSymlink():
		n.target, err = readLinkAt(dirfd, n.name)
		return err == nil, err
	case n.id.isRegular():
		return w.readFileOnce(n, dirfd)
	default:
		return false, unix.EINVAL // it became something else: SkipChanged
	}
}

func readLinkAt(dirfd int, name string) (string, error) {
	buf := make([]byte, 256)
	for {
		n, err := unix.Readlinkat(dirfd, name, buf)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return "", err
		}
		if n < len(buf) {
			return string(buf[:n]), nil
		}
		buf = make([]byte, 4*len(buf))
	}
}

func (w *walker) readFileOnce(n *node, dirfd int) (bool, error) {
	fd, err := w.tree.openFileAt(dirfd, n.name)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	var before unix.Stat_t
	if err := unix.Fstat(fd, &before); err != nil {
		return false, err
	}
	if n.id = statIDOf(&before); !n.id.isRegular() {
		return false, unix.EINVAL
	}
	if w.opt.Writers.hasOpen(fd, before.Ino) {
		return false, errBeingWritten
	}
	w.giveBack(n.attrs.bytes()) // of an earlier try
	n.attrs = w.readAttrs(fd)
	if w.recallFile(n, fd) {
		return true, nil
	}
	known := w.watchFile(n, fd)
	stable, err := w.readOpenFile(n, fd, before.Blocks*512 < before.Size)
	w.rememberFile(known, n, stable)
	return stable, err
}

// readOpenFile stores the content of fd, whose status is n.id.
func (w *walker) readOpenFile(n *node, fd int, sparse bool) (stable bool, err error) {
	w.newFiles.Add(1)
	was, h := n.chunks(), chunking.Holes{}
	n.file = nil
	if sparse {
		h = chunking.FindHoles(fd, n.id.size)
	}
	size, err := w.readContent(n, fd, h, was)
	if err != nil {
		return false, err
	}
	if h.Sparse {
		n.file = firstNonNil(n.file)
		n.file.sparse, n.file.extents = true, nil
		for _, x := range h.Data {
			n.file.extents = append(n.file.extents, Extent(x))
		}
	}
	var after unix.Stat_t
	if err := unix.Fstat(fd, &after); err != nil {
		return false, err
	}
	stable = size == n.id.size && statIDOf(&after) == n.id
	if size != n.id.size { // say what was stored, and where it has no holes nobody knows
		n.id.size = size
		if n.file != nil {
			n.file.sparse, n.file.extents = false, nil
		}
	}
	return stable, nil
}

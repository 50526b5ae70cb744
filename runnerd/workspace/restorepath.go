package workspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
)

// restore makes the entry p of a tree beside the workspace and puts it in.
func (w *writer) restore(ctx context.Context, tree cas.Digest, p string) error {
	stage, err := w.dir.temp("restore-*")
	if err != nil {
		return fmt.Errorf("stage restore: %w", err)
	}
	defer w.dir.removeTemp(stage)
	dir, name := path.Dir(p), path.Base(p)
	if dir == "." {
		dir = ""
	}
	made := stage + "/made"
	uid, gid := w.dir.owner()
	_, err = w.store.Restore(ctx, tree, made, cas.RestoreOptions{UID: uid, GID: gid, Path: dir, Only: name})
	if err != nil {
		return storeError("path", err)
	}
	return w.putIn(made, p, stage+"/old")
}

// putIn moves made/NAME to the path p in the workspace. What lies there moves
// out, to be removed by the caller. The path is walked by os.Root, so that no
// symlink leads outside, and its last component is never followed.
func (w *writer) putIn(made, p, old string) error {
	parent, err := w.parentOf(p, true)
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	name := path.Base(p)
	from, err := os.Open(made)
	if err != nil {
		return fmt.Errorf("open staged restore: %w", err)
	}
	defer func() { _ = from.Close() }()
	if err := os.Chmod(made, 0o700); err != nil { // it has the mode of the directory above p
		return fmt.Errorf("open staged restore: %w", err)
	}
	mode, err := w.movable(from, name)
	if err != nil {
		return err
	}
	if _, err := w.movable(parent, name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := exchange(from, parent, name, old); err != nil {
		return pathError(fmt.Errorf("put %s in: %w", name, err))
	}
	if mode != 0 {
		if err := unix.Fchmodat(int(parent.Fd()), name, mode, 0); err != nil {
			return fmt.Errorf("put %s in: %w", name, err)
		}
	}
	if err := parent.Sync(); err != nil {
		return fmt.Errorf("put %s in: %w", name, err)
	}
	return nil
}

// movable lets the daemon as an ordinary user rename a directory, which needs
// the right to write to it. It gives the mode that the directory had, or 0 when
// nothing had to be done.
func (w *writer) movable(dir *os.File, name string) (uint32, error) {
	const owner = 0o700
	var st unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return 0, pathError(err)
	}
	if w.dir.uid >= 0 || st.Mode&unix.S_IFMT != unix.S_IFDIR || st.Mode&owner == owner {
		return 0, nil
	}
	mode := st.Mode & 0o777
	if err := chmodDir(dir, name, mode|owner); err != nil {
		return 0, pathError(err)
	}
	return mode, nil
}

// exchange moves name from one directory to another. What the other has of
// that name goes to old, in one step where the file system can.
func exchange(from, to *os.File, name, old string) error {
	src, dst := int(from.Fd()), int(to.Fd())
	err := atomicfile.RenameNoReplace(src, name, dst, name)
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	err = unix.Renameat2(src, name, dst, name, unix.RENAME_EXCHANGE)
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	if err := unix.Renameat(dst, name, unix.AT_FDCWD, old); err != nil {
		return err
	}
	return atomicfile.RenameNoReplace(src, name, dst, name)
}

package workspace

import (
	"errors"
	"fmt"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
)

// Delete takes the path asked out of the directory, with everything below it if
// recursive. It calls removed as soon as the space is free.
func (w *writer) Delete(asked string, recursive bool, removed func()) error {
	p, err := w.target(asked)
	if err != nil {
		return err
	}
	if p == "" {
		return problem.Invalid("path", "name a file or directory", "%q is the workspace itself", asked)
	}
	parent, err := w.parentOf(p, false)
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	name := path.Base(p)
	var st unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return pathError(err)
	}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR && !recursive {
		return notAFile("set recursive to delete it with all below it", "%s is a directory", Display(p))
	}
	if err := w.takeOut(parent, name); err != nil {
		return pathError(fmt.Errorf("delete %s: %w", name, err))
	}
	removed()
	if err := parent.Sync(); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}

// takeOut moves name out of the workspace in one step and removes it there.
// Where the disk is too full even for that, it removes a file where it is.
func (w *writer) takeOut(parent *os.File, name string) error {
	if _, err := w.movable(parent, name); err != nil {
		return err
	}
	stage, err := w.dir.temp("delete-*")
	if err == nil {
		err = unix.Renameat(int(parent.Fd()), name, unix.AT_FDCWD, stage+"/old")
		w.dir.removeTemp(stage)
	}
	if diskFull(err) {
		if unlinked := unix.Unlinkat(int(parent.Fd()), name, 0); !errors.Is(unlinked, unix.EISDIR) {
			return unlinked
		}
	}
	return err
}

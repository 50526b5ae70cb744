package workspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
)

// Delete removes files, symlinks and empty directories before Install, and commits that.
// It follows no symlink. Install's summary lists the paths that remain. The caller holds
// the workspace's write lease.
func (im *Import) Delete(ctx context.Context, paths [][]byte) error {
	if len(paths) == 0 {
		return nil
	}
	root, err := os.Open(im.w.Tree())
	if err != nil {
		return fmt.Errorf("open workspace: %w", err)
	}
	defer func() { _ = root.Close() }()
	if err := im.w.CatchUp(ctx); err != nil {
		return err
	}
	head := im.w.headView(ctx)
	for _, p := range paths {
		if clean, err := CleanPath("deletePaths", string(p)); err == nil && im.conflicts(head, Placement{Path: clean}) {
			continue
		}
		if err := unlinkBeneath(root, string(p)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			skip(im.summary, string(p), "other", "could not be deleted: "+placeProblem(err).Error())
		}
	}
	if err := unix.Syncfs(int(root.Fd())); err != nil {
		return fmt.Errorf("force deletions to disk: %w", err)
	}
	_, err = im.w.Commit(ctx, "delete:archive") // Place decides by the head
	return err
}

func unlinkBeneath(root *os.File, asked string) error {
	p, err := CleanPath("deletePaths", asked)
	if err != nil {
		return err
	}
	if p == "" {
		return problem.Invalid("deletePaths", "name a file or directory", "%q is the workspace itself", asked)
	}
	if err := (Floor{}).CheckWrite("deletePaths", p); err != nil {
		return err
	}
	parent, err := (&placer{root: root}).openBeneath(path.Dir(p))
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	err = unix.Unlinkat(int(parent.Fd()), path.Base(p), 0)
	if errors.Is(err, unix.EISDIR) {
		err = unix.Unlinkat(int(parent.Fd()), path.Base(p), unix.AT_REMOVEDIR)
	}
	if errors.Is(err, unix.ENOTEMPTY) {
		return notAFile("delete its contents first", "the directory is not empty")
	}
	return err
}

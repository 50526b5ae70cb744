package workspace

import (
	"context"
	"errors"
	"log/slog"
	"os"

	"skerry.internal/cas"
)

// directory holds a workspace's tree, its persistent home and staged files.
type directory struct {
	path string
	// uid is -1 where the daemon is an ordinary user. Files belong to owner.
	uid   int
	owner func() (uid, gid int)
	log   *slog.Logger
}

// Tree is the host path of the directory that sandboxes see as /workspace.
func (d directory) Tree() string { return d.path + "/tree" }

// Home is the host path of the persistent home, which may not exist.
func (d directory) Home() string { return d.path + "/home" }

// Scratch is the host path of the directory beside the tree that ResetScratch makes.
func (d directory) Scratch() string { return d.path + "/scratch" }

// ResetScratch makes the scratch directory anew, empty and the agent's.
func (d directory) ResetScratch() error {
	if err := d.DropScratch(); err != nil {
		return err
	}
	return d.makePrivate(d.Scratch())
}

// DropScratch removes it.
func (d directory) DropScratch() error { return cas.RemoveTree(d.Scratch()) }

// Shown tells whether there is a directory.
func (d directory) Shown() bool {
	_, err := os.Lstat(d.Tree())
	return err == nil
}

// Clear removes the directory's content from the disk; the store keeps what was
// committed. The caller sees to it that nothing uses it.
func (d directory) Clear() error {
	return errors.Join(cas.RemoveTree(d.Tree()), cas.RemoveTree(d.Home()), os.RemoveAll(d.path+"/"+extrasName),
		os.RemoveAll(d.path+"/"+changeTimesName), d.DropScratch())
}

// MakeTree makes the directory, the agent's and empty, if it is not there.
func (d directory) MakeTree() error { return d.makePrivate(d.Tree()) }

// openTree opens the directory, which belongs to the agent: where the daemon is
// an ordinary user, a chmod by the agent could lock it out.
func (d directory) openTree() (*os.File, error) {
	const owner = 0o700
	if d.uid < 0 {
		info, err := os.Lstat(d.Tree())
		if err != nil {
			return nil, err
		}
		if mode := info.Mode().Perm(); info.IsDir() && mode&owner != owner {
			if err := os.Chmod(d.Tree(), mode|owner); err != nil {
				return nil, err
			}
		}
	}
	return os.Open(d.Tree())
}

// MakeHome returns the host path of the persistent home, which it creates if
// necessary. The home is outside snapshots but counts towards the quota.
func (d directory) MakeHome() (string, error) {
	if err := d.makePrivate(d.Home()); err != nil {
		return "", err
	}
	return d.Home(), os.Chmod(d.Home(), 0o700) // an earlier command may have changed it
}

func (d directory) hasHome() bool {
	_, err := os.Lstat(d.Home())
	return err == nil
}

// makePrivate ensures that dir exists and belongs to the workspace's owner.
func (d directory) makePrivate(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if uid, gid := d.owner(); uid >= 0 {
		return os.Lchown(dir, uid, gid)
	}
	return nil
}

// temp makes a directory beside the tree. The daemon's next start removes it.
func (d directory) temp(pattern string) (string, error) { return os.MkdirTemp(d.path+"/tmp", pattern) }

func (d directory) removeTemp(temp string) {
	if err := cas.RemoveTree(temp); err != nil {
		d.log.Warn("staged files not removed", "err", err)
	}
}

// snapshot stores the tree without committing it.
func (d directory) snapshot(ctx context.Context, store *cas.Store, options cas.SnapshotOptions) (cas.SnapshotResult, error) {
	dir, err := d.openTree()
	if err != nil {
		return cas.SnapshotResult{}, err
	}
	defer func() { _ = dir.Close() }()
	return store.Snapshot(ctx, dir, options)
}

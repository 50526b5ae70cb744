package workspace

import (
	"errors"
	"os"
)

func (w *Workspace) home() string { return w.dir + "/home" }

// MakeHome returns the host path of the persistent home, which it creates if
// necessary. The home is outside snapshots but counts towards the quota.
func (w *Workspace) MakeHome() (string, error) {
	if err := w.makePrivate(w.home()); err != nil {
		return "", err
	}
	return w.home(), os.Chmod(w.home(), 0o700) // an earlier command may have changed it
}

func (w *Workspace) hasHome() bool {
	_, err := os.Lstat(w.home())
	return err == nil
}

// makePrivate ensures that dir exists and belongs to the workspace's owner.
func (w *Workspace) makePrivate(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if uid, gid := w.Owner(); uid >= 0 {
		return os.Lchown(dir, uid, gid)
	}
	return nil
}

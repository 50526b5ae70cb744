package instances

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"

	"skerry.internal/internal/instancefs"
)

// reownChanged is reown for what has changed in the workspace since its last call, by any
// instance. The caller holds the workspace's commit lock.
func (x *Instance) reownChanged(ctx context.Context) error {
	if !x.changesOwners() {
		return nil
	}
	dirs, known := x.m.cfg.ChangedDirs(x.workspace.ID)
	if !known || x.reownFailed.Load() {
		dirs = instancefs.Everything()
	}
	err := x.reown(ctx, dirs)
	x.reownFailed.Store(err != nil)
	return err
}

// changesOwners reports whether the instance can give files of a workspace to other users.
func (x *Instance) changesOwners() bool {
	if x.workspace == nil || x.Status().RootMode == "none" {
		return false
	}
	uid, _ := x.workspace.Owner()
	return uid >= 0 || x.root().IDs.Ranged()
}

// reown gives the workspace's owner the files that the instance's users made there, so that
// other commands and the daemon can change them.
func (x *Instance) reown(ctx context.Context, dirs instancefs.Changes) error {
	w := x.workspace
	if len(dirs) == 0 || !x.changesOwners() {
		return nil
	}
	if uid, gid := w.Owner(); uid >= 0 {
		return dirs.Chown(w.Tree(), uid, gid)
	}
	var failure bytes.Buffer
	cmd := exec.CommandContext(ctx, x.m.cfg.Shim, instancefs.Request{Op: instancefs.Reown, Path: w.Tree()}.Args()...)
	cmd.Stdin, cmd.Stderr = dirs.Reader(), &failure
	if err := x.root().IDs.Start(ctx, cmd); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, failure.Bytes())
	}
	return nil
}

package instances

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"

	"skerry.internal/internal/linux/instancefs"
)

// ownership returns the files that an instance made in its workspace to the workspace's user.
type ownership struct{ instance *Instance }

// reownChanged is reown for what has changed in the workspace since its last call, by any
// instance. The caller holds the workspace's commit lock.
func (o ownership) reownChanged(ctx context.Context) error {
	x := o.instance
	if !o.changesOwners() {
		return nil
	}
	dirs, known := x.m.cfg.ChangedDirs(x.workspace.ID)
	if !known || x.reownFailed.Load() {
		dirs = instancefs.Everything()
	}
	err := o.reown(ctx, dirs)
	x.reownFailed.Store(err != nil)
	return err
}

// changesOwners reports whether the instance can give files of a workspace to other users.
func (o ownership) changesOwners() bool {
	x := o.instance
	if x.workspace == nil || x.Status().RootMode == "none" {
		return false
	}
	uid, _ := x.workspace.Owner()
	return uid >= 0 || x.root().IDs.Ranged()
}

// reown gives the workspace's owner the files that the instance's users made there, so that
// other commands and the daemon can change them.
func (o ownership) reown(ctx context.Context, dirs instancefs.Changes) error {
	w := o.instance.workspace
	if len(dirs) == 0 || !o.changesOwners() {
		return nil
	}
	if uid, gid := w.Owner(); uid >= 0 {
		return dirs.Chown(w.Tree(), uid, gid)
	}
	var failure bytes.Buffer
	cmd := exec.CommandContext(ctx, o.instance.m.cfg.Shim, instancefs.Request{Op: instancefs.Reown, Path: w.Tree()}.Args()...)
	cmd.Stdin, cmd.Stderr = dirs.Reader(), &failure
	if err := o.instance.root().IDs.Start(ctx, cmd); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, failure.Bytes())
	}
	return nil
}

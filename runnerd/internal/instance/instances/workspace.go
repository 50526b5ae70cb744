package instances

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync/atomic"

	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
)

// findWorkspace binds the instance to its workspace's current epoch. A workspace that has left the
// runner and returned while the instance was stopped has the same id and directory, but a later epoch.
func (r *Run) findWorkspace(context.Context) error {
	x, record := r.Instance, r.Instance.Record()
	if record.Status.Workspace == "" {
		return nil
	}
	w := x.m.cfg.Workspaces.Open(record.Status.Workspace)
	present := w != nil && w.Agent == x.agent && !w.Fenced()
	if !present {
		return &live.RefusedError{Detail: "its workspace has left the runner; take a snapshot, and start an instance from that"}
	}
	x.mounted.workspace.Store(w)
	x.Note(instancestate.WorkspaceFound{Epoch: w.Epoch()})
	return nil
}

// enterWorkspace makes the instance a concurrent writer until it stops.
func (r *Run) enterWorkspace(ctx context.Context) (err error) {
	x, w := r.Instance, r.Instance.Workspace()
	if w == nil {
		return nil
	}
	if _, err = x.m.cfg.Workspaces.Get(ctx, w.ID, x.agent, x.Record().Epoch); err != nil { // restores a dropped directory
		return err
	}
	if r.ticket, err = w.Enqueue(claim(x.id)); err != nil {
		return err
	}
	x.Note(instancestate.Waiting{Detail: workspaceDetail})
	if err := r.ticket.Wait(ctx); err != nil {
		return err
	}
	w.Running.Add(x.id)
	return nil
}

func (r *Run) rejoinWorkspace() {
	x := r.Instance
	if w := x.Workspace(); w != nil {
		if r.ticket, _ = w.Enqueue(claim(x.id)); r.ticket != nil { // a fenced workspace has no queue
			w.Running.Add(x.id)
		}
	}
}

func claim(id string) workspace.Claim {
	return workspace.Claim{Access: workspace.Concurrent, Owner: "instance " + id, Force: true}
}

// leaveWorkspace commits what background processes wrote after the last command.
func (r *Run) leaveWorkspace(ctx context.Context) {
	x := r.Instance
	if r.ticket == nil {
		return
	}
	defer r.ticket.Release()
	w := x.Workspace()
	if r.ticket.Position() > 0 {
		return
	}
	err := x.mounted.reown(ctx, x.Record(), instancefs.Everything())
	w.Running.Remove(x.id)
	lock := w.LockCommits()
	defer lock.Release()
	if lock.Wait(ctx) == nil {
		_, failed := w.Checkpoint(ctx, x.id)
		err = errors.Join(err, failed)
	}
	if w.Announce(); err != nil {
		x.m.cfg.Log.Error("workspace not committed after its instance stopped", "instance", x.id, "err", err)
	}
}

// BeforeCommit gives the files that instances wrote since the last commit to their workspace's
// owner. The caller holds the workspace's commit lock.
func (m *Manager) BeforeCommit(ctx context.Context, id string) error {
	x := m.get(id)
	if x == nil || x.Record().Deleting || !x.mounted.changesOwners(x.Record()) { // a removal does it
		return nil
	}
	dirs, known := m.cfg.ChangedDirs(x.Workspace().ID)
	if !known || x.mounted.reownFailed.Load() {
		dirs = instancefs.Everything()
	}
	err := x.mounted.reown(ctx, x.Record(), dirs)
	x.mounted.reownFailed.Store(err != nil)
	return err
}

// mountedWorkspace returns the files that an instance made in its workspace to the workspace's user.
type mountedWorkspace struct {
	workspace atomic.Pointer[workspace.Workspace] // or nil
	// reownFailed makes the next commit visit the whole workspace.
	reownFailed atomic.Bool
}

// changesOwners reports whether the instance can give files of a workspace to other users.
func (o *mountedWorkspace) changesOwners(r *instancestate.Record) bool {
	w := o.workspace.Load()
	if w == nil || r.Status.RootMode == "none" {
		return false
	}
	uid, _ := w.Owner()
	return uid >= 0 || r.Root().IDs.Ranged()
}

// reown gives the workspace's owner the files that the instance's users made there, so that
// other commands and the daemon can change them.
func (o *mountedWorkspace) reown(ctx context.Context, r *instancestate.Record, dirs instancefs.Changes) error {
	w := o.workspace.Load()
	if len(dirs) == 0 || !o.changesOwners(r) {
		return nil
	}
	if uid, gid := w.Owner(); uid >= 0 {
		return dirs.Chown(w.Tree(), uid, gid)
	}
	var failure bytes.Buffer
	cmd := exec.CommandContext(ctx, r.Root().Shim, instancefs.Request{Op: instancefs.Reown, Path: w.Tree()}.Args()...)
	cmd.Stdin, cmd.Stderr = dirs.Reader(), &failure
	if err := r.Root().IDs.Start(ctx, cmd); err != nil {
		return err
	}
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, failure.Bytes())
	}
	return nil
}

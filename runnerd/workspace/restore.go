package workspace

import (
	"context"
	"errors"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Restore makes the directory, or the path p in it, what the snapshot with this
// digest has, and commits that. The caller holds the lane. Until the new content
// lies whole on the disk nothing is replaced; what is replaced is in the head
// that the new one follows.
func (w *Workspace) Restore(ctx context.Context, snapshot, p string) (Committed, error) {
	if snapshot == "" {
		return Committed{}, problem.Invalid("snapshot", "use a digest that History shows", "is empty")
	}
	v, err := w.View(ctx, snapshot)
	if err != nil {
		return Committed{}, err
	}
	source := "restore:" + v.Digest()
	if p == "" {
		if err = w.roomForAll(ctx, v.Tree); err == nil {
			err = w.restoreAll(ctx, v.Tree)
		}
	} else {
		source += " " + p
		err = w.restorePath(ctx, v, p)
	}
	if err != nil {
		return Committed{}, noRoom(err)
	}
	// The files are in their place: the commit goes on though the caller leaves.
	return w.Commit(context.WithoutCancel(ctx), source)
}

// roomForAll refuses to make the workspace what a snapshot of it is, beyond its quota.
func (w *Workspace) roomForAll(ctx context.Context, snapshot cas.Digest) error {
	now, _ := w.usage()
	c, err := w.CommitOf(ctx, snapshot)
	if err != nil {
		return err
	}
	return w.meter.grow("snapshot", now, c.Stats)
}

// Fill makes the directory what the tree in the store has, and commits nothing.
// The caller holds the lane, or nobody else knows the workspace yet.
func (w *Workspace) Fill(ctx context.Context, tree cas.Digest) error {
	return w.restoreAll(ctx, tree)
}

func (w *Workspace) restoreAll(ctx context.Context, tree cas.Digest) error {
	if w.restoreChanges(ctx, tree, "") {
		return nil
	}
	uid, gid := w.Owner()
	res, err := w.manager.store.Restore(ctx, tree, w.Tree(), cas.RestoreOptions{UID: uid, GID: gid, CacheKey: w.ID, Replace: true})
	if res.NotRemoved != nil { // the next start does
		w.manager.log.Warn("files before a restore not removed", "workspace", w.ID, "err", res.NotRemoved)
	}
	return err
}

const partlyRestored = "a restore replaced only some files; restore again after the repair"

// restoreChanges restores the directory p by writing only what differs. If it
// returns false, the caller must replace all of p.
func (w *Workspace) restoreChanges(ctx context.Context, tree cas.Digest, p string) bool {
	if !w.Shown() || w.owner().Partial {
		return false
	}
	have, err := w.liveTree(ctx)
	if err != nil || have.Files == 0 {
		return false
	}
	uid, gid := w.Owner()
	err = w.manager.store.RestoreChanges(ctx, have, tree, w.Tree(), cas.ChangeOptions{UID: uid, GID: gid, Path: p})
	if errors.Is(err, cas.ErrPartlyRestored) && w.Writable() == nil { // until the caller commits
		w.setState(ctx, skerryv1.WorkspaceNeedsRepair, partlyRestored)
	}
	if err != nil {
		w.manager.log.Info("restore rewrites all files", "workspace", w.ID, "reason", err)
	}
	return err == nil
}

// liveTree snapshots the directory, which can differ from the head.
func (w *Workspace) liveTree(ctx context.Context) (cas.SnapshotResult, error) {
	options := w.snapshotOptions("")
	options.Unlock = false // the restore could not enter such directories
	shot, err := w.dir.snapshot(ctx, w.manager.store, options)
	if err == nil {
		w.manager.metrics.observe(shot)
	}
	return shot, err
}

func (w *Workspace) restorePath(ctx context.Context, v *View, asked string) error {
	p, err := w.writer.target(asked)
	if err != nil {
		return err
	}
	if p == "" {
		return problem.Invalid("path", "leave it empty to restore everything", "%q is the workspace itself", asked)
	}
	if err := w.meter.roomForPath(ctx, v.Tree, p); err != nil {
		return err
	}
	x, err := w.manager.store.Lookup(ctx, v.Tree, p)
	if onlyChanges := err == nil && x.Type == cas.TypeDir && w.restoreChanges(ctx, v.Tree, p); !onlyChanges {
		if err := w.writer.restore(ctx, v.Tree, p); err != nil {
			return err
		}
	}
	if err := w.renewRestored(context.WithoutCancel(ctx), v.Tree, p); err != nil { // the files must still be committed
		w.manager.log.Warn("restored files may have their old times", "workspace", w.ID, "err", err)
	}
	return nil
}

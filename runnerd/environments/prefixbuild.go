package environments

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/runnerd/workspace"
)

// begin calls fill with an empty workspace for rev, unless a step has started.
func (p *Prefixes) begin(ctx context.Context, rev envmgr.Revision, tree string, fill func(*workspace.Workspace, cas.Digest) error) error {
	defer p.lock(rev.ID)()
	begun, err := p.journal.RanIn(ctx, rev.Agent, rev.ID)
	if err != nil || begun {
		return err
	}
	var digest cas.Digest
	if tree != "" {
		if digest, err = cas.ParseDigest(tree); err != nil {
			return fmt.Errorf("prefix of revision %s: %w", rev.ID, err)
		}
	}
	w, err := p.workspace(ctx, rev)
	if err == nil && (w.Shown() || w.Sealed()) { // an attempt before a restart
		if err = p.workspaces.Remove(ctx, rev.ID); err == nil {
			w, err = p.workspace(ctx, rev)
		}
	}
	if err != nil {
		return err
	}
	return fill(w, digest)
}

// Prepare implements envmgr.Prefixes. The directory shares no file with another.
func (p *Prefixes) Prepare(ctx context.Context, rev envmgr.Revision, tree string) error {
	return p.begin(ctx, rev, tree, func(w *workspace.Workspace, tree cas.Digest) error {
		if tree.IsZero() {
			return errors.Join(w.MakeTree(), p.setAccess(rev))
		}
		if p.parentTree(ctx, rev) != tree || !p.builds.take(ctx, rev.Parent, rev.ID) {
			options := cas.RestoreOptions{UID: w.UID, GID: w.GID, CacheKey: w.ID, CloneFrom: p.Path(rev.Parent)}
			if _, err := p.store.Restore(ctx, tree, w.Tree(), options); err != nil {
				return err
			}
		}
		if err := p.setAccess(rev); err != nil {
			return err
		}
		return makeWritable(ctx, p.store, tree, w.Tree())
	})
}

// parentTree returns the tree of rev's parent, or zero if that is another agent's.
func (p *Prefixes) parentTree(ctx context.Context, rev envmgr.Revision) (tree cas.Digest) {
	if parent, err := (Records{p.journal}).Revision(ctx, rev.Parent); err == nil && parent.Agent == rev.Agent {
		tree, _ = cas.ParseDigest(parent.Digest)
	}
	return tree
}

// Share implements envmgr.SharingPrefixes.
func (p *Prefixes) Share(ctx context.Context, rev envmgr.Revision, tree string) error {
	return p.begin(ctx, rev, tree, func(w *workspace.Workspace, tree cas.Digest) error {
		if err := w.Seal(ctx, tree); err != nil {
			return err
		}
		if _, err := committed(w); err != nil {
			return err
		}
		return p.publish(ctx, w, rev, tree)
	})
}

// Commit implements envmgr.Prefixes. It replaces the private directory with one
// that shares its files.
func (p *Prefixes) Commit(ctx context.Context, rev envmgr.Revision) (envmgr.Tree, error) {
	defer p.lock(rev.ID)()
	w, err := p.workspace(ctx, rev)
	if err != nil {
		return envmgr.Tree{}, err
	}
	kept := false
	if !w.Sealed() {
		if err := seal(ctx, w); err != nil {
			return envmgr.Tree{}, err
		}
		// An environment from a lock is seldom changed.
		kept = rev.Operation != envmgr.OpRebuild && p.builds.put(ctx, rev.ID, rev.ID)
		err = p.trash.take(w.Tree())
	}
	made, over := committed(w)
	if err := errors.Join(over, err, p.trash.take(w.Scratch()), p.trash.take(p.index(rev.ID)), letGo(ctx, p.store, rev.ID)); err != nil {
		return made, err
	}
	if err := p.publish(ctx, w, rev, w.Head().Tree); err != nil {
		return made, err
	}
	if kept { // publish synced the file system
		p.builds.offer(rev.ID, made.Bytes)
	}
	p.archives.touch(rev.Packages)
	return made, nil
}

// seal makes the commit of the last writing step final.
func seal(ctx context.Context, w *workspace.Workspace) error {
	if w.Head().Seq == 0 { // there was no such step
		if _, err := w.Commit(ctx, "prepared:"); err != nil {
			return err
		}
	}
	return w.Seal(ctx, w.Head().Tree)
}

// committed describes the head, and fails if that is over the quota.
func committed(w *workspace.Workspace) (envmgr.Tree, error) {
	c := w.Unchanged()
	if c.Over != nil {
		return envmgr.Tree{}, envmgr.Refuse(envmgr.OverLimit, "", "leave packages out, or ask the runner's admin", "the environment holds %d, over the limit of %d (%s)", c.Over.Have, c.Over.Most, setting(c.Over.Limit))
	}
	return envmgr.Tree{Digest: w.Head().Tree.String(), Files: int64(c.Snapshot.GetFiles()), Bytes: int64(c.Snapshot.GetBytes())}, nil
}

// Abandon implements envmgr.SharingPrefixes. If the change left the prefix as it
// was, as after a mistyped name, the parent gets its build tree back.
func (p *Prefixes) Abandon(ctx context.Context, rev envmgr.Revision) {
	defer p.lock(rev.ID)()
	w, tree := p.workspaces.Open(rev.ID), p.parentTree(ctx, rev)
	if w == nil || w.Sealed() || w.Head().Seq == 0 || tree.IsZero() || p.engine.Uses(rev.ID) {
		return
	}
	if sameContent(ctx, p.store, tree, w.Head().Tree) && p.builds.put(ctx, rev.ID, rev.Parent) {
		p.builds.offer(rev.Parent, int64(w.Unchanged().Snapshot.GetBytes()))
	}
}

// index is where a revision keeps envmgr.IndexDir between its steps.
func (p *Prefixes) index(id string) string { return filepath.Join(p.dir, id, envmgr.IndexDir) }

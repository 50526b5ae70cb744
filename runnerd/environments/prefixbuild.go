package environments

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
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
		p.prepared.Store(rev.ID, true)
		if tree.IsZero() {
			return errors.Join(w.MakeTree(), p.setAccess(rev))
		}
		own := p.parentTree(ctx, rev) == tree
		if own {
			p.awaitBuildTree(ctx, rev.Parent)
		}
		if !own || !p.builds.take(ctx, rev.Parent, rev.ID) {
			options := cas.RestoreOptions{UID: w.UID, GID: w.GID, CacheKey: w.ID, CloneFrom: p.Path(rev.Parent)}
			if _, err := p.store.Restore(ctx, tree, w.Tree(), options); err != nil {
				return err
			}
		}
		if err := p.setAccess(rev); err != nil {
			return err
		}
		return addModes(ctx, p.store, tree, w.Tree(), writable)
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
		return p.publish(ctx, w, rev, tree, "")
	})
}

// Commit implements envmgr.Prefixes. It replaces the private directory with one
// that shares its files: in the background, if that has much to write.
func (p *Prefixes) Commit(ctx context.Context, rev envmgr.Revision) (envmgr.Tree, error) {
	defer p.lock(rev.ID)()
	defer p.endChange(rev.ID)
	_, intact := p.prepared.Load(rev.ID)
	w, err := p.workspace(ctx, rev)
	if err == nil && !w.Sealed() {
		err = seal(ctx, w)
	}
	if err != nil {
		return envmgr.Tree{}, err
	}
	made, over := committed(w)
	if err := errors.Join(over, p.trash.take(w.Scratch()), letGo(ctx, p.store, rev.ID)); err != nil {
		return made, err
	}
	p.archives.touch(rev.Packages)
	switch {
	case w.Head().Seq == 1: // Share sealed it, so there is no private directory
		return made, p.publish(ctx, w, rev, w.Head().Tree, "")
	case intact && p.isLarge(ctx, rev, made):
		return made, p.showInterim(ctx, w, rev, made.Bytes)
	}
	return made, p.replacePrivate(ctx, w, rev, made.Bytes, intact && keepsBuildTree(rev))
}

// replacePrivate puts the shared copy in the place of the private tree, which becomes
// the build tree if keep is set.
func (p *Prefixes) replacePrivate(ctx context.Context, w *workspace.Workspace, rev envmgr.Revision, bytes int64, keep bool) error {
	staged := p.awaitStaged(rev.ID, w.Head().Tree)
	keep = keep && p.builds.put(ctx, w.Tree(), rev.ID, rev.ID)
	err := errors.Join(p.trash.take(w.Tree()), p.trash.take(p.index(rev.ID)))
	if err == nil && staged {
		err = p.showStaged(rev)
	} else if err == nil {
		err = p.publish(ctx, w, rev, w.Head().Tree, p.builds.entry(rev.ID)+"/tree")
	}
	if err == nil && keep { // writeShared synced its files
		p.builds.offer(rev.ID, bytes)
	}
	return err
}

// keepsBuildTree is false for an environment from a lock, which is seldom changed.
func keepsBuildTree(rev envmgr.Revision) bool { return rev.Operation != envmgr.OpRebuild }

// isLarge reports whether a change adds interimFrom bytes or more to what it began with.
func (p *Prefixes) isLarge(ctx context.Context, rev envmgr.Revision, made envmgr.Tree) bool {
	var parent envmgr.Revision
	if rev.Operation != envmgr.OpRebuild {
		parent, _ = Records{p.journal}.Revision(ctx, rev.Parent) // there may be none
	}
	return made.Bytes-parent.Bytes >= interimFrom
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
	p.endChange(rev.ID)
	w, tree := p.workspaces.Open(rev.ID), p.parentTree(ctx, rev)
	if w == nil || w.Sealed() || w.Head().Seq == 0 || tree.IsZero() || p.engine.Uses(rev.ID) {
		return
	}
	if sameContent(ctx, p.store, tree, w.Head().Tree) && p.builds.put(ctx, w.Tree(), rev.ID, rev.Parent) {
		p.builds.offer(rev.Parent, int64(w.Unchanged().Snapshot.GetBytes()))
	}
}

// endChange releases what only an unfinished revision needs.
func (p *Prefixes) endChange(id string) {
	p.prepared.Delete(id)
	if err := p.dropStaged(id); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.log.Warn("an unused copy of an environment is not removed; it goes with its revision", "revision", id, "err", err)
	}
}

// index is where a revision keeps envmgr.IndexDir between its steps.
func (p *Prefixes) index(id string) string { return filepath.Join(p.dir, id, envmgr.IndexDir) }

package environments

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"skerry.internal/cas"
	"skerry.internal/envmgr"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/runnerd/workspace"
)

// stagedCopy is a shared copy that is written while a step checks the private tree.
type stagedCopy struct {
	tree   cas.Digest
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

func (p *Prefixes) stagedPath(id string) string { return filepath.Join(p.dir, id, "staged") }

// stage starts writing the shared copy of a small change. Commit writes it again if
// this fails or a later step changes the prefix.
func (p *Prefixes) stage(ctx context.Context, w *workspace.Workspace, rev envmgr.Revision) {
	made, over := committed(w)
	if over != nil || w.Sealed() || w.Head().Seq == 0 || p.isLarge(ctx, rev, made) || p.dropStaged(rev.ID) != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &stagedCopy{tree: w.Head().Tree, cancel: cancel, done: make(chan struct{})}
	p.staged.Store(rev.ID, s)
	p.background.Go(func() {
		defer close(s.done)
		s.err = p.writeShared(ctx, w, s.tree, p.stagedPath(rev.ID), w.Tree())
	})
}

// awaitStaged reports whether the staged copy is durable and holds tree.
func (p *Prefixes) awaitStaged(id string, tree cas.Digest) bool {
	v, _ := p.staged.Load(id)
	s, _ := v.(*stagedCopy)
	if s == nil || s.tree != tree {
		return false
	}
	<-s.done
	return s.err == nil
}

// showStaged makes the staged copy the directory that commands see.
func (p *Prefixes) showStaged(rev envmgr.Revision) error {
	if err := os.Rename(p.stagedPath(rev.ID), p.treePath(rev.ID)); err != nil {
		return err
	}
	return errors.Join(p.setAccess(rev), atomicfile.SyncDir(filepath.Dir(p.treePath(rev.ID))))
}

// dropStaged removes a staged copy, also one that an earlier daemon began.
func (p *Prefixes) dropStaged(id string) error {
	if v, ok := p.staged.LoadAndDelete(id); ok {
		s := v.(*stagedCopy)
		s.cancel()
		<-s.done
	}
	return errors.Join(p.trash.take(p.stagedPath(id)), cas.EndRestores(p.stagedPath(id)))
}

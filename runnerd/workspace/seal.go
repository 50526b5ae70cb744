package workspace

import (
	"context"
	"errors"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (w *Workspace) sealSource() string { return "revision:" + w.ID }

// Sealed reports whether Seal made the head. Nothing may write to the directory then.
func (w *Workspace) Sealed() bool { return w.Head().Source == w.sealSource() }

// Seal makes a stored tree the final head of an environment revision. It does not
// read the directory, and can be repeated. No command may be writing.
func (w *Workspace) Seal(ctx context.Context, tree cas.Digest) error {
	stats, current := w.usage()
	if tree != current {
		stats = cas.TreeStats{Dirs: -1} // the root does not count
		if err := w.meter.count(ctx, tree, "", cas.Entry{Type: cas.TypeDir}, &stats, 1); err != nil {
			return err
		}
	}
	ctx = context.WithoutCancel(ctx)
	_, err := w.manager.store.Commit(ctx, cas.CommitRequest{Head: w.ID, Expect: w.Head().Commit, Epoch: w.Epoch(), Tree: tree, Stats: stats, Source: w.sealSource()})
	w.manager.cfg.step("sealed")
	return errors.Join(err, w.readHead(ctx, w.ID))
}

// Unchanged is the result for an execution that could not write to the directory.
func (w *Workspace) Unchanged() Committed {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Committed{Snapshot: headProto(w.last), Changes: &skerryv1.Changes{}, Over: w.meter.passed(w.last.Stats)}
}

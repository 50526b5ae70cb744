package workspace

import (
	"context"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/supervisor"
)

// Tree is the host path of the directory that sandboxes see as /workspace.
func (w *Workspace) Tree() string { return w.dir.Tree() }

// Home is the host path of the persistent home, which may not exist.
func (w *Workspace) Home() string { return w.dir.Home() }

// Scratch is the host path of the directory that Config.Scratch gives.
func (w *Workspace) Scratch() string { return w.dir.Scratch() }

// Shown reports whether Tree exists.
func (w *Workspace) Shown() bool { return w.dir.Shown() }

// MakeTree creates Tree if necessary.
func (w *Workspace) MakeTree() error { return w.dir.MakeTree() }

// MakeHome creates Home if necessary, and returns it.
func (w *Workspace) MakeHome() (string, error) { return w.dir.MakeHome() }

// ResetScratch makes Scratch an empty directory.
func (w *Workspace) ResetScratch() error { return w.dir.ResetScratch() }

// DropScratch removes Scratch.
func (w *Workspace) DropScratch() error { return w.dir.DropScratch() }

// Clear removes Tree, Home and Scratch, which nothing may use.
func (w *Workspace) Clear() error { return w.dir.Clear() }

// Check validates a write and returns its cleaned path.
func (w *Workspace) Check(req Write) (string, error) { return w.writer.Check(req) }

// Stage makes an empty staged file.
func (w *Workspace) Stage() (*Staged, error) { return w.writer.Stage() }

// EncodeText returns the bytes that a write of text must store.
func (w *Workspace) EncodeText(ctx context.Context, req Write, text, encoding string) ([]byte, error) {
	return w.writer.EncodeText(ctx, req, text, encoding)
}

// CheckEdit validates an edit.
func (w *Workspace) CheckEdit(e Edit) error { return w.writer.CheckEdit(e) }

// Edit replaces the text and counts the replacements. The caller holds the lane.
func (w *Workspace) Edit(ctx context.Context, e Edit) (int, error) { return w.writer.Edit(ctx, e) }

// Place puts entries into the directory, with an error for each. The caller holds the lane.
func (w *Workspace) Place(ctx context.Context, items []Placement, overwrite bool) ([]error, error) {
	return w.writer.Place(ctx, items, overwrite)
}

// Placed reports whether Place would accept item without writing, if have is at its path.
func (w *Workspace) Placed(item Placement, have cas.Entry, overwrite bool) bool {
	return w.writer.Placed(item, have, overwrite)
}

// History lists commits, newest first.
func (w *Workspace) History(ctx context.Context, pageToken string, limit int) (log []cas.Commit, next string, err error) {
	return w.history.History(ctx, pageToken, limit)
}

// FileHistory lists the commits that changed a path, newest first.
func (w *Workspace) FileHistory(ctx context.Context, asked, pageToken string, limit int) (found []*skerryv1.FileRevision, next string, err error) {
	return w.history.FileHistory(ctx, asked, pageToken, limit)
}

// Ancestor returns a commit of the retained history.
func (w *Workspace) Ancestor(ctx context.Context, commit cas.Digest) (cas.Commit, error) {
	return w.history.Ancestor(ctx, commit)
}

// Descends reports whether the head is the given snapshot or follows from it.
func (w *Workspace) Descends(ctx context.Context, from *skerryv1.Snapshot) (bool, error) {
	return w.history.Descends(ctx, from)
}

// CommitOf finds the newest commit that made the tree.
func (w *Workspace) CommitOf(ctx context.Context, tree cas.Digest) (cas.Commit, error) {
	return w.history.CommitOf(ctx, tree)
}

// SpanOf covers the latest commits that name the execution. The caller holds the commit lock.
func (w *Workspace) SpanOf(ctx context.Context, id string) (span Span, err error) {
	return w.history.SpanOf(ctx, id)
}

// WatchedQuota is what a command is held to while it runs; nil: no quota.
func (w *Workspace) WatchedQuota() *supervisor.Quota { return w.meter.watched(w.manager.cfg.Scratch) }

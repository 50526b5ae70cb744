package workspace

import (
	"cmp"
	"context"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// View opens the snapshot with this digest, or the head when it is empty. Only
// snapshots of this workspace can be opened. The beginning of a digest, as lists
// show it, is enough where no other snapshot's begins so.
func (w *Workspace) View(ctx context.Context, snapshot string) (*View, error) {
	tree, err := w.history.tree(ctx, snapshot)
	if err != nil {
		return nil, err
	}
	return w.manager.reader.snapshot(tree), nil
}

// LiveView reads the directory as it is, without waiting for writers. Its entries
// have no digests, and a file is read up to the size that it had when opened.
func (w *Workspace) LiveView() (*View, error) {
	switch w.Status().GetState() {
	case skerryv1.WorkspaceFenced:
		return nil, problem.Invalid("live", "read it without live", "a branch has only committed files")
	case skerryv1.WorkspaceRestoring:
		if err := w.Writable(); err != nil {
			return nil, err
		}
	}
	return w.manager.reader.live(w.Tree()), nil
}

// MountView is a live view of a host directory that the workspace's commands mount.
func (w *Workspace) MountView(dir string) *View { return w.manager.reader.live(cmp.Or(dir, w.Tree())) }

// TreeView opens a tree that the caller keeps in the store.
func (m *Manager) TreeView(tree cas.Digest) *View { return m.reader.snapshot(tree) }

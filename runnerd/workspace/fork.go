package workspace

import (
	"context"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Fork makes a tree of another workspace the first commit of this one. Large files
// are reflinked from the parent if it is on this runner. Repeating it does nothing.
func (w *Workspace) Fork(ctx context.Context, tree cas.Digest, parent string) error {
	return w.exclusively(ctx, func() error {
		ctx := context.WithoutCancel(ctx)
		if w.Adopted() || tree.IsZero() {
			return w.endAdoption(ctx)
		}
		if err := w.manager.Admit(ctx, w.Agent); err != nil {
			return err
		}
		w.setState(ctx, skerryv1.WorkspaceRestoring, "it is being copied from its parent")
		options := cas.RestoreOptions{CacheKey: w.ID, Replace: true}
		options.UID, options.GID = w.Owner()
		if from := w.manager.Open(parent); from != nil {
			options.CloneFrom = from.Tree()
		}
		if _, err := w.manager.store.Restore(ctx, tree, w.Tree(), options); err != nil {
			return noRoom(err)
		}
		_, err := w.Commit(ctx, "fork:"+parent)
		return err
	})
}

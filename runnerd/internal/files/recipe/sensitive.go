package recipe

import (
	"context"
	"path"

	"skerry.internal/cas"
	"skerry.internal/runnerd/workspace"
)

// WithoutSensitive stores a copy of a workspace's tree that lacks the paths that may hold credentials.
func WithoutSensitive(ctx context.Context, store *cas.Store, tree cas.Digest) (cas.Digest, error) {
	if tree.IsZero() {
		return tree, nil
	}
	return filter(ctx, store, tree, "")
}

func filter(ctx context.Context, store *cas.Store, tree cas.Digest, at string) (cas.Digest, error) {
	dir, err := store.ReadDir(ctx, tree)
	if err != nil {
		return cas.Digest{}, err
	}
	out, changed := *dir, false
	out.Entries = nil
	for _, e := range dir.Entries {
		name, before := path.Join(at, e.Name), e.Digest
		if (workspace.Floor{}).CheckRead("", name) != nil {
			changed = true
			continue
		}
		if e.Type == cas.TypeDir {
			if e.Digest, err = filter(ctx, store, e.Digest, name); err != nil {
				return cas.Digest{}, err
			}
		}
		changed = changed || e.Digest != before
		out.Entries = append(out.Entries, e)
	}
	if !changed {
		return tree, nil
	}
	return store.PutDirectory(ctx, &out)
}

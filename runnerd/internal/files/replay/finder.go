package replay

import (
	"context"
	"path"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/files/treeedit"
)

// finder looks up many paths of one tree, and reads each directory once.
type finder struct {
	store *cas.Store
	tree  cas.Digest
	dirs  map[string][]cas.Entry
}

func newFinder(store *cas.Store, tree cas.Digest) finder {
	return finder{store, tree, map[string][]cas.Entry{}}
}

// find returns nil if the tree has no such path. It follows no symlink.
func (f finder) find(ctx context.Context, p string) (*cas.Entry, error) {
	entries, err := f.entries(ctx, path.Dir(p))
	i, found := slices.BinarySearchFunc(entries, path.Base(p), func(e cas.Entry, name string) int { return strings.Compare(e.Name, name) })
	if !found {
		return nil, err
	}
	return &entries[i], nil
}

func (f finder) entries(ctx context.Context, dir string) ([]cas.Entry, error) {
	if entries, ok := f.dirs[dir]; ok {
		return entries, nil
	}
	tree := f.tree
	if dir != "." {
		e, err := f.find(ctx, dir)
		if err != nil {
			return nil, err
		}
		tree = treeedit.Subtree(e)
	}
	if tree.IsZero() {
		return nil, nil
	}
	stored, err := f.store.ReadDir(ctx, tree)
	if err != nil {
		return nil, err
	}
	f.dirs[dir] = stored.Entries
	return stored.Entries, nil
}

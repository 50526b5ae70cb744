package workspace

import (
	"context"
	"slices"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// GlobFiles gives the newest limit files and symlinks below a directory that
// match, newest first, and how many match in all. Ignored files come last.
func (v *View) GlobFiles(ctx context.Context, dir string, g *Glob, limit int) ([]*skerryv1.FileInfo, uint64, error) {
	return findFiles(ctx, dir, &treeWalk{view: v, glob: g}, limit)
}

// GlobUnignored is GlobFiles without the files that .gitignore files exclude.
func (v *View) GlobUnignored(ctx context.Context, dir string, g *Glob, limit int) ([]*skerryv1.FileInfo, uint64, error) {
	return findFiles(ctx, dir, &treeWalk{view: v, glob: g, skipIgnored: true}, limit)
}

func findFiles(ctx context.Context, dir string, walk *treeWalk, limit int) ([]*skerryv1.FileInfo, uint64, error) {
	found, ignored := newest{most: limit}, newest{most: limit}
	walk.visit = func(p string, e cas.Entry) error {
		if walk.secondPass {
			ignored.add(located{p, e})
		} else {
			found.add(located{p, e})
		}
		return nil
	}
	if err := walk.files(ctx, dir); err != nil {
		return nil, 0, err
	}
	found.trim()
	ignored.most -= len(found.kept)
	ignored.trim()
	found.kept = append(found.kept, ignored.kept...)
	out := make([]*skerryv1.FileInfo, len(found.kept))
	for i, f := range found.kept {
		out[i] = FileInfo(f.path, f.entry)
	}
	return out, found.total + ignored.total, nil
}

// located is an entry and its workspace-relative path.
type located struct {
	path  string
	entry cas.Entry
}

// newest keeps the newest of any number of files in bounded memory.
type newest struct {
	most  int
	kept  []located
	total uint64
}

func (n *newest) add(f located) {
	n.total++
	if n.kept = append(n.kept, f); len(n.kept) >= 2*n.most {
		n.trim()
	}
}

func (n *newest) trim() {
	slices.SortFunc(n.kept, func(a, b located) int {
		if order := b.entry.MTime.Compare(a.entry.MTime); order != 0 {
			return order
		}
		return compareWalk(a.path, b.path)
	})
	n.kept = n.kept[:min(len(n.kept), n.most)]
}

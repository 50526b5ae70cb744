package workspace

import (
	"context"
	"path"
	"strings"

	"skerry.internal/cas"
)

// treeView is the head's tree with what is going to be put into it.
type treeView struct {
	ctx   context.Context //nolint:containedctx // lives as long as the placer
	store *cas.Store
	tree  cas.Digest
	dirs  map[string]*dirView
}

// dirView is one directory of a treeView. A missing directory is nil.
type dirView struct {
	stored []cas.Entry
	added  map[string]cas.Entry
}

func (d *dirView) find(name string) (cas.Entry, bool) {
	if d == nil {
		return cas.Entry{}, false
	}
	if x, ok := d.added[name]; ok {
		return x, true
	}
	return findEntry(d.stored, name)
}

func (d *dirView) add(name string, x cas.Entry) {
	if d.added == nil {
		d.added = map[string]cas.Entry{}
	}
	d.added[name] = x
}

func (w *Workspace) headView(ctx context.Context) *treeView {
	return &treeView{ctx: ctx, store: w.manager.store, tree: w.Head().Tree, dirs: map[string]*dirView{}}
}

// entry returns what the tree has at a clean path.
func (v *treeView) entry(p string) (cas.Entry, bool) {
	parent, _, err := v.dir(path.Dir(p))
	if err != nil {
		return cas.Entry{}, false
	}
	return parent.find(path.Base(p))
}

// dir gives what a directory has, and how many of it and its parents are missing.
func (v *treeView) dir(p string) (*dirView, int64, error) {
	if p == "." || p == "" {
		entries, err := v.load("", v.tree)
		return entries, 0, err
	}
	above, missing, err := v.dir(path.Dir(p))
	if err != nil {
		return nil, 0, err
	}
	have, exists := above.find(path.Base(p))
	switch {
	case !exists:
		return nil, missing + 1, nil
	case have.Type == cas.TypeSymlink:
		return nil, 0, symlinkInPath()
	case have.Type != cas.TypeDir:
		return nil, 0, notAFile("choose another target", "a parent of the path is a file")
	}
	entries, err := v.load(p, have.Digest)
	return entries, missing, err
}

func (v *treeView) load(p string, tree cas.Digest) (*dirView, error) {
	if entries, ok := v.dirs[p]; ok {
		return entries, nil
	}
	entries := &dirView{}
	if !tree.IsZero() {
		dir, err := v.store.ReadDir(v.ctx, tree)
		if err != nil {
			return nil, err
		}
		entries.stored = dir.Entries
	}
	v.dirs[p] = entries
	return entries, nil
}

// set notes an entry that is going to be there, with its parents.
func (v *treeView) set(p string, x cas.Entry) {
	made := ""
	for name := range strings.SplitSeq(path.Dir(p), "/") {
		if name == "." {
			break
		}
		above := v.dirs[made]
		made = strings.TrimPrefix(made+"/"+name, "/")
		if _, ok := above.find(name); !ok {
			above.add(name, cas.Entry{Name: name, Type: cas.TypeDir})
			v.dirs[made] = &dirView{}
		}
	}
	v.dirs[made].add(path.Base(p), x)
	if x.Type == cas.TypeDir {
		v.dirs[p] = &dirView{}
	}
}

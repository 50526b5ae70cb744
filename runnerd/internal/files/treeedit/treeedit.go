// Package treeedit lists the changes between two stored trees, and applies changes to a third.
// Unlike cas.Store.Diff, it counts a file's new modification time as a change, as make does.
package treeedit

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"skerry.internal/cas"
)

// Change is one entry that differs. Old is nil if it was created, and New if it was deleted.
type Change struct {
	Path     string
	Old, New *cas.Entry
}

// KeepsContent reports whether only the entry's time or permissions changed.
func (c Change) KeepsContent() bool { return SameContent(c.Old, c.New) }

// SameContent compares two entries, either of which may be nil. All directories are the same.
func SameContent(a, b *cas.Entry) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Type == b.Type && a.Target == b.Target && (a.Type != cas.TypeFile || a.Digest == b.Digest)
}

// IsFile reports whether e is a regular file.
func IsFile(e *cas.Entry) bool { return e != nil && e.Type == cas.TypeFile }

// Changes lists what differs from one tree to another, parents first. A zero digest is the empty tree.
func Changes(ctx context.Context, store *cas.Store, before, after cas.Digest) ([]Change, error) {
	return appendChanges(ctx, store, nil, before, after, "")
}

func appendChanges(ctx context.Context, store *cas.Store, list []Change, before, after cas.Digest, at string) ([]Change, error) {
	if before == after {
		return list, nil
	}
	olds, err := read(ctx, store, before)
	if err != nil {
		return nil, err
	}
	news, err := read(ctx, store, after)
	if err != nil {
		return nil, err
	}
	for a, b := olds.Entries, news.Entries; len(a) > 0 || len(b) > 0; {
		var c Change
		var name string
		inOld := len(a) > 0 && (len(b) == 0 || a[0].Name <= b[0].Name)
		inNew := len(b) > 0 && (len(a) == 0 || b[0].Name <= a[0].Name)
		if inOld {
			c.Old, name, a = &a[0], a[0].Name, a[1:]
		}
		if inNew {
			c.New, name, b = &b[0], b[0].Name, b[1:]
		}
		changed := differs(c.Old, c.New)
		if !changed && Subtree(c.Old) == Subtree(c.New) {
			continue
		}
		c = Change{path.Join(at, name), detach(c.Old), detach(c.New)}
		if changed {
			list = append(list, c)
		}
		if list, err = appendChanges(ctx, store, list, Subtree(c.Old), Subtree(c.New), c.Path); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// detach copies an entry, so that a change does not keep the whole directory in memory.
func detach(e *cas.Entry) *cas.Entry {
	if e == nil {
		return nil
	}
	return new(*e)
}

// differs ignores a directory's time, which changes with its entries.
func differs(a, b *cas.Entry) bool {
	if !SameContent(a, b) {
		return true
	}
	return a.Mode != b.Mode || a.Type != cas.TypeDir && !a.MTime.Equal(b.MTime)
}

// Subtree returns the tree of a directory, and the empty tree for any other entry or nil.
func Subtree(e *cas.Entry) cas.Digest {
	if e == nil || e.Type != cas.TypeDir {
		return cas.Digest{}
	}
	return e.Digest
}

func read(ctx context.Context, store *cas.Store, tree cas.Digest) (*cas.Directory, error) {
	if tree.IsZero() {
		return &cas.Directory{}, nil
	}
	return store.ReadDir(ctx, tree)
}

// edit is what happens to one entry and those below it.
type edit struct {
	// change is nil if only entries below it change.
	change *Change
	below  map[string]*edit
}

// Apply stores a copy of tree that has the New of each change, and returns its digest. It creates
// missing parents. A deleted directory loses all its entries. New files are no hard links.
func Apply(ctx context.Context, store *cas.Store, tree cas.Digest, changes []Change) (cas.Digest, error) {
	root := &edit{}
	for i, c := range changes {
		at := root
		for name := range strings.SplitSeq(c.Path, "/") {
			if at.below == nil {
				at.below = map[string]*edit{}
			}
			if at.below[name] == nil {
				at.below[name] = &edit{}
			}
			at = at.below[name]
		}
		at.change = &changes[i]
	}
	return root.applyBelow(ctx, store, tree)
}

func (e *edit) applyBelow(ctx context.Context, store *cas.Store, tree cas.Digest) (cas.Digest, error) {
	dir, err := read(ctx, store, tree)
	if err != nil {
		return cas.Digest{}, err
	}
	entries := map[string]*cas.Entry{}
	for i, x := range dir.Entries {
		entries[x.Name] = &dir.Entries[i]
	}
	for name, inner := range e.below {
		if entries[name], err = inner.apply(ctx, store, entries[name]); err != nil {
			return cas.Digest{}, err
		}
	}
	out := *dir
	out.Entries, out.Skipped = nil, nil
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if x := entries[name]; x != nil {
			out.Entries = append(out.Entries, *x)
			out.Entries[len(out.Entries)-1].Name = name
		}
	}
	return store.PutDirectory(ctx, &out)
}

// apply returns what replaces have. Nil stands for no entry.
func (e *edit) apply(ctx context.Context, store *cas.Store, have *cas.Entry) (*cas.Entry, error) {
	var out cas.Entry
	switch {
	case e.change != nil && e.change.New == nil:
		return nil, nil //nolint:nilnil // as the comment says
	case e.change != nil:
		out = *e.change.New
		out.LinkGroup = 0
	case !Subtree(have).IsZero():
		out = *have
	case e.added() == nil:
		return have, nil
	default:
		out = cas.Entry{Type: cas.TypeDir, Mode: 0o755, MTime: e.added().MTime}
	}
	var err error
	if out.Type == cas.TypeDir {
		out.Digest, err = e.applyBelow(ctx, store, Subtree(have))
	}
	return &out, err
}

// added returns one entry that the edit puts into the tree, or nil if it only deletes.
func (e *edit) added() *cas.Entry {
	if e.change != nil {
		return e.change.New
	}
	for _, inner := range e.below {
		if x := inner.added(); x != nil {
			return x
		}
	}
	return nil
}

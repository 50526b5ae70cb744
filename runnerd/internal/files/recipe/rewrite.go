package recipe

import (
	"context"
	"errors"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/runnerd/internal/files/treeedit"
	"skerry.internal/runnerd/workspace"
)

// writes are the latest commits that wrote a result at its path.
type writes struct {
	// changed gave the result its content.
	changed appearance
	// rewritten is a later commit in which a command wrote the same content again, or nil.
	rewritten *appearance
}

// latest returns the later of the two.
func (w writes) latest() appearance {
	if w.rewritten != nil {
		return *w.rewritten
	}
	return w.changed
}

// writes goes back from the latest snapshot that has the result, to the commit that changed it.
func (s search) writes(ctx context.Context) (w writes, _ error) {
	entry, err := lookup(ctx, s.store, s.log[0].Tree, s.raw)
	found := false
	for i := 0; err == nil && i < len(s.log); i++ {
		c, after := s.log[i], entry
		found = found || after != nil && after.Digest.String() == s.digest
		expired := i == len(s.log)-1 && !c.Parent.IsZero()
		entry = nil
		if !expired {
			entry, err = lookup(ctx, s.store, c.ParentTree, s.raw)
		}
		if !found || err != nil {
			continue
		}
		var changes []treeedit.Change
		if changes, err = changesAt(ctx, s.store, s.raw, entry, after); err != nil {
			break
		}
		a := appearance{commit: c, files: []file{{s.path, s.raw, *after}}, expired: expired}
		kind := workspace.RevisionOf(c).GetSourceKind()
		switch {
		case slices.ContainsFunc(changes, func(c treeedit.Change) bool { return !c.KeepsContent() }):
			w.changed = a
			return w, nil
		case w.rewritten == nil && slices.ContainsFunc(changes, isRewrite) && (kind == "execution" || kind == "checkpoint"):
			w.rewritten = &a
		}
	}
	if err == nil {
		err = errExpired
	}
	return w, err
}

// lookup returns nil if the tree has no such path.
func lookup(ctx context.Context, store *cas.Store, tree cas.Digest, path string) (*cas.Entry, error) {
	if tree.IsZero() {
		return nil, nil //nolint:nilnil // as the comment says
	}
	e, err := store.Lookup(ctx, tree, path)
	if errors.Is(err, cas.ErrNotFound) || errors.Is(err, cas.ErrNotDir) {
		return nil, nil //nolint:nilnil // as the comment says
	}
	return &e, err
}

// changesAt lists the changes between two versions of one path, and those below it.
func changesAt(ctx context.Context, store *cas.Store, path string, before, after *cas.Entry) ([]treeedit.Change, error) {
	if treeedit.Subtree(before).IsZero() || treeedit.Subtree(after).IsZero() {
		return []treeedit.Change{{Path: path, Old: before, New: after}}, nil
	}
	changes, err := treeedit.Changes(ctx, store, before.Digest, after.Digest)
	for i := range changes {
		changes[i].Path = path + "/" + changes[i].Path
	}
	return changes, err
}

// isRewrite reports whether a file got a new time, and kept content that is not empty.
func isRewrite(c treeedit.Change) bool {
	return c.KeepsContent() && treeedit.IsFile(c.New) && c.New.Size > 0 && !c.New.MTime.Equal(c.Old.MTime)
}

// clearRewritten returns input with the files emptied that a command wrote again. A rerun that leaves
// them alone, or only touches them, then cannot seem to reproduce them. They are not deleted, because
// the command may expect them, as rm does. They keep their times, which make reads.
func clearRewritten(ctx context.Context, store *cas.Store, input cas.Digest, result file) (cas.Digest, error) {
	before, err := lookup(ctx, store, input, result.raw)
	if err != nil {
		return input, err
	}
	changes, err := changesAt(ctx, store, result.raw, before, &result.Entry)
	if err != nil {
		return input, err
	}
	empty, err := store.PutFile(ctx, strings.NewReader(""))
	if err != nil {
		return input, err
	}
	changes = slices.DeleteFunc(changes, func(c treeedit.Change) bool { return !isRewrite(c) })
	if len(changes) == 0 {
		return input, nil
	}
	for i, c := range changes {
		cleared := empty
		cleared.Mode, cleared.MTime = c.Old.Mode, c.Old.MTime
		changes[i].New = &cleared
	}
	return treeedit.Apply(ctx, store, input, changes)
}

package recipe

import (
	"context"
	"errors"
	"path"
	"slices"
	"time"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/workspace"
)

// file is a regular file of a snapshot.
type file struct {
	// path is the printed form of raw.
	path, raw string
	cas.Entry
}

// appearance is a commit in which files got a content.
type appearance struct {
	commit cas.Commit
	files  []file
	// expired is set for the oldest commit that is kept. Its files may be older than it.
	expired bool
}

// appearances lists the commits that gave any file the target's content, newest first. The list
// starts with the latest one that gave it to the target's path.
func appearances(ctx context.Context, store *cas.Store, log []cas.Commit, target, digest string) (found []appearance, _ error) {
	for i, c := range log {
		a := appearance{commit: c, expired: i == len(log)-1 && !c.Parent.IsZero()}
		err := eachWritten(ctx, store, c, a.expired, func(f file) {
			// An empty file has no content that could be followed.
			if f.Digest.String() == digest && (f.Size > 0 || f.path == target) {
				a.files = append(a.files, f)
			}
		})
		if errors.Is(err, cas.ErrNotFound) { // collected since the log was read
			return nil, errExpired
		}
		if err != nil {
			return nil, err
		}
		if a.has(target) || len(found) > 0 && len(a.files) > 0 {
			found = append(found, a)
		}
	}
	return found, nil
}

// eachWritten visits the files whose content a commit changed, or all of its files.
func eachWritten(ctx context.Context, store *cas.Store, c cas.Commit, all bool, visit func(file)) error {
	before := c.ParentTree
	if all {
		before = cas.Digest{}
	}
	return store.Diff(ctx, before, c.Tree, func(change cas.Change) error {
		if change.New == nil || change.New.Type != cas.TypeFile {
			return nil
		}
		if change.Old == nil || change.Old.Digest != change.New.Digest {
			visit(file{workspace.Display(change.Path), change.Path, *change.New})
		}
		return nil
	})
}

func (a appearance) has(name string) bool {
	return slices.ContainsFunc(a.files, func(f file) bool { return f.path == name })
}

// closest returns the file that a later one most resembles. All have the same content.
func (a appearance) closest(later file) file {
	for _, resembles := range []func(file) bool{
		func(f file) bool { return f.path == later.path },
		func(f file) bool { return sameInstant(f.MTime, later.MTime) },
		func(f file) bool { return path.Base(f.path) == path.Base(later.path) },
	} {
		if i := slices.IndexFunc(a.files, resembles); i >= 0 {
			return a.files[i]
		}
	}
	return a.files[0]
}

// sameInstant reports whether one time was carried over from the other, as by mv or cp -p.
// Whole seconds prove nothing, because programs set such times.
func sameInstant(a, b time.Time) bool { return a.Equal(b) && a.Nanosecond() != 0 }

// executionsOf returns the executions that could write during a commit. unlisted is set if an
// instance could too, or if the commit's list was cut.
func executionsOf(c cas.Commit) (executions []string, unlisted bool) {
	for _, id := range workspace.Authors(workspace.RevisionOf(c)) {
		if _, err := ids.Parse(ids.Execution, id); err == nil {
			executions = append(executions, id)
		} else {
			unlisted = true
		}
	}
	return executions, unlisted
}

// writers returns the executions that may have written f. others is set if something else may have.
func (a appearance) writers(ctx context.Context, store *cas.Store, f file) (executions []string, others bool) {
	if a.expired {
		return nil, true
	}
	executions, others = executionsOf(a.commit)
	r := workspace.RevisionOf(a.commit)
	switch kind := r.GetSourceKind(); {
	case kind == "execution", kind == "checkpoint", kind == "delete":
		return executions, others
	case kind == "write", kind == "edit", kind == "upload" && r.GetSource() != "archive":
		named, _, err := store.Resolve(ctx, a.commit.Tree, r.GetSource())
		if err == nil && named.Digest == f.Digest {
			return nil, true
		}
		return executions, others || err != nil
	}
	return executions, true // the other sources do not say which files they wrote
}

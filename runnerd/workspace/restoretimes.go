package workspace

import (
	"context"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
)

// renewRestored gives new times to the files that a restore of p from a snapshot has changed, unless the
// rest of the workspace is as old as they are. The head is still the one from before the restore.
func (w *Workspace) renewRestored(ctx context.Context, snapshot cas.Digest, p string) error {
	if live, err := w.liveTree(ctx); err == nil && live.Tree == snapshot {
		return nil
	}
	head := w.headView(ctx)
	var files []filetime.File
	err := w.manager.store.Walk(ctx, snapshot, p, func(at string, x cas.Entry) error {
		if x.Type == cas.TypeFile {
			have, _ := head.entry(at)
			changed := !same(have, x, false) || !have.MTime.Equal(x.MTime)
			files = append(files, filetime.File{Path: at, Time: x.MTime, Changed: changed})
		}
		return nil
	})
	overtaken := filetime.Overtaken(files)
	changed := slices.DeleteFunc(files, func(f filetime.File) bool { return !f.Changed })
	if err != nil || len(changed) == 0 {
		return err
	}
	renewed := slices.Concat(changed, overtaken)
	filetime.NewSchedule(renewed).Touch(w.Tree(), renewed)
	oldest := slices.MinFunc(changed, func(a, b filetime.File) int { return a.Time.Compare(b.Time) })
	sources, err := w.changedSources(ctx, head, snapshot, p, oldest)
	filetime.NewSchedule(sources).Touch(w.Tree(), sources)
	return err
}

// changedSources returns the files outside p that have changed since the snapshot, and are older than a
// restored file both there and in the head. They may be its sources, but are hardly its outputs.
func (w *Workspace) changedSources(ctx context.Context, head *treeView, snapshot cas.Digest, p string, restored filetime.File) (sources []filetime.File, _ error) {
	replaced, existed := head.entry(restored.Path)
	err := w.manager.store.Diff(ctx, snapshot, head.tree, func(c cas.Change) error {
		inside := c.Path == p || strings.HasPrefix(c.Path, p+"/")
		if inside || c.Kind != cas.Modified || c.New.Type != cas.TypeFile {
			return nil
		}
		wasOlder := !c.Old.MTime.After(restored.Time)
		isOlder := !existed || !c.New.MTime.After(replaced.MTime)
		if wasOlder && isOlder {
			sources = append(sources, filetime.File{Path: c.Path, Time: c.New.MTime})
		}
		return nil
	})
	return sources, err
}

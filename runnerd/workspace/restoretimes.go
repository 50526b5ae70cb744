package workspace

import (
	"context"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// renewRestored gives new times to the files that a restore of p from a snapshot has changed, unless the
// rest of the workspace is as old as they are. The head is still the one from before the restore.
func (w *Workspace) renewRestored(ctx context.Context, snapshot cas.Digest, p string) error {
	if live, err := w.liveTree(ctx); err == nil && live.Tree == snapshot {
		return nil
	}
	head := w.headView(ctx)
	var files, retimed []filetime.File
	err := w.manager.store.Walk(ctx, snapshot, p, func(at string, x cas.Entry) error {
		if x.Type == cas.TypeFile {
			have, _ := head.entry(at)
			file := filetime.File{Path: at, Time: x.MTime, Changed: !same(have, x, false)}
			files = append(files, file)
			if !file.Changed && !have.MTime.Equal(x.MTime) {
				retimed = append(retimed, file)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	dest := makefile.Destination{Dir: w.Tree()}
	equal := dest.Renewable(slices.Concat(retimed, filetime.Overtaken(files)), files)
	changed := slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool { return !f.Changed })
	renewed := slices.Concat(changed, equal)
	filetime.NewSchedule(renewed).Touch(w.Tree(), renewed)
	dest.KeepOutdated(files)
	outputs := dest.UncheckedOutputs(changed)
	if len(outputs) == 0 {
		return nil
	}
	oldest := slices.MinFunc(outputs, func(a, b filetime.File) int { return a.Time.Compare(b.Time) })
	sources, rest, err := w.changedSources(ctx, head, snapshot, p, oldest)
	sources = dest.Renewable(sources, files)
	sources = append(sources, dest.NotBuiltFrom(rest, sources)...)
	filetime.NewSchedule(sources).Touch(w.Tree(), sources)
	return err
}

// changedSources returns the files outside p that have changed since the snapshot, and are older than a
// restored file both there and in the head. They may be its sources, but are hardly its outputs.
// rest has the other changed or added files.
func (w *Workspace) changedSources(ctx context.Context, head *treeView, snapshot cas.Digest, p string, restored filetime.File) (sources, rest []filetime.File, _ error) {
	replaced, existed := head.entry(restored.Path)
	err := w.manager.store.Diff(ctx, snapshot, head.tree, func(c cas.Change) error {
		inside := c.Path == p || strings.HasPrefix(c.Path, p+"/")
		if inside || c.Kind == cas.Deleted || c.New.Type != cas.TypeFile {
			return nil
		}
		wasOlder := c.Kind == cas.Modified && !c.Old.MTime.After(restored.Time)
		isOlder := !existed || !c.New.MTime.After(replaced.MTime)
		if file := (filetime.File{Path: c.Path, Time: c.New.MTime}); wasOlder && isOlder {
			sources = append(sources, file)
		} else {
			rest = append(rest, file)
		}
		return nil
	})
	return sources, rest, err
}

package transfer

import (
	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
	"skerry.internal/runnerd/workspace"
)

// fileTimes keeps the order of the files' times across the batches of a transfer.
type fileTimes struct {
	// files has the whole transfer. It is nil after a restart of the daemon, and each batch is then ordered by itself.
	files    []filetime.File
	schedule filetime.Schedule
	// included has the paths of files, apart from those that have failed.
	included map[string]bool
	// head is the workspace's after the previous batch.
	head cas.Head
}

// renew gives a batch its new times. The schedule starts again after another writer's commit,
// because the batch must be newer than that writer's outputs. It returns each item's original time.
func (t *fileTimes) renew(w *workspace.Workspace, items []workspace.Placement) (originals []filetime.File) {
	for _, item := range items {
		originals = append(originals, filetime.File{Path: item.Path, Time: item.Entry.MTime, Changed: item.Entry.Type == cas.TypeFile})
	}
	files := t.files
	if files == nil {
		files = originals
	}
	if t.files == nil || t.head == (cas.Head{}) || t.head != w.Head() {
		t.schedule = filetime.NewSchedule(files)
	}
	for i := range items {
		items[i].Entry.MTime = t.schedule.At(items[i].Entry.MTime)
	}
	return originals
}

// keepOutdated gives a batch's outdated targets of make their original times. errs has the result of each item.
func (t *fileTimes) keepOutdated(w *workspace.Workspace, originals []filetime.File, errs []error) {
	if t.included == nil {
		t.included = map[string]bool{}
		for _, f := range t.files {
			t.included[f.Path] = true
		}
	}
	var placed []filetime.File
	for i, f := range originals {
		t.included[f.Path] = errs[i] == nil
		if errs[i] == nil {
			placed = append(placed, f)
		}
	}
	makefile.Destination{Dir: w.Tree(), Includes: func(file string) bool { return t.included[file] }}.KeepOutdated(placed)
}

// renewUnchanged gives new times to the unchanged files that must stay newer than the changed ones.
func (t *fileTimes) renewUnchanged(w *workspace.Workspace) {
	dest := makefile.Destination{Dir: w.Tree()}
	t.schedule.Touch(w.Tree(), dest.Renewable(filetime.Overtaken(t.files), t.files))
}

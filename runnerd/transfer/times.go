package transfer

import (
	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/runnerd/workspace"
)

// fileTimes keeps the order of the files' times across the batches of a transfer.
type fileTimes struct {
	// files has the whole transfer. It is nil after a restart of the daemon, and each batch is then ordered by itself.
	files    []filetime.File
	schedule filetime.Schedule
	// head is the workspace's after the previous batch.
	head cas.Head
}

// renew gives a batch its new times. The schedule starts again after another writer's commit,
// because the batch must be newer than that writer's outputs.
func (t *fileTimes) renew(w *workspace.Workspace, items []workspace.Placement) {
	files := t.files
	if files == nil {
		for _, item := range items {
			files = append(files, filetime.File{Time: item.Entry.MTime})
		}
	}
	if t.files == nil || t.head == (cas.Head{}) || t.head != w.Head() {
		t.schedule = filetime.NewSchedule(files)
	}
	for i := range items {
		items[i].Entry.MTime = t.schedule.At(items[i].Entry.MTime)
	}
}

package workspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"skerry.internal/runnerd/internal/files/extras"
	"skerry.internal/runnerd/internal/files/homelimits"
	"skerry.internal/sandbox/diskquota"
)

// leftAtHome returns how much of its quota a visiting workspace uses on its home runner. It is zero at home.
func (w *Workspace) leftAtHome() homelimits.Usage {
	usage := w.visiting.usage.Load()
	if usage == nil || w.visiting.limits.Load() == nil {
		return homelimits.Usage{}
	}
	return *usage
}

// usageToCarry returns what the next runner must count. A visited runner passes on what it was given.
func (w *Workspace) usageToCarry() (homelimits.Usage, error) {
	if w.visiting.limits.Load() != nil {
		return w.leftAtHome(), nil
	}
	if !w.dir.hasHome() {
		return homelimits.Usage{}, nil
	}
	// With a persistent home, the meter also counts the names beside the tree.
	beside, err := os.ReadDir(w.dir.path)
	if err != nil {
		return homelimits.Usage{}, err
	}
	count, err := countDirectory(w.dir.Home())
	if errors.Is(err, fs.ErrPermission) { // the meter cannot look into it either
		err = nil
	}
	return homelimits.Usage{Bytes: count.Bytes, Entries: count.Entries + int64(len(beside))}, err
}

func countDirectory(path string) (diskquota.Count, error) {
	dir, err := os.Open(path)
	if err != nil {
		return diskquota.Count{}, err
	}
	defer func() { _ = dir.Close() }()
	return diskquota.Walk(dir, diskquota.Limits{})
}

// broughtUsage returns the amounts in the extras of a handover. Another runner wrote them, so they are kept in range.
func broughtUsage(encoded []byte) homelimits.Usage {
	const most = 1 << 60 // sums must not overflow
	set, err := extras.Decode(encoded)
	if err != nil {
		return homelimits.Usage{}
	}
	left := set.LeftAtHome
	return homelimits.Usage{Bytes: min(max(left.Bytes, 0), most), Entries: min(max(left.Entries, 0), most)}
}

// setLeftAtHome records the amounts for leftAtHome, which then survive a restart.
func (w *Workspace) setLeftAtHome(ctx context.Context, usage homelimits.Usage) error {
	w.visiting.changing.Lock()
	defer w.visiting.changing.Unlock()
	if old := w.visiting.usage.Load(); old != nil && *old == usage {
		return nil
	}
	if err := homelimits.WriteUsage(context.WithoutCancel(ctx), w.manager.journal, w.ID, usage); err != nil {
		return fmt.Errorf("record the size of the persistent home: %w", err)
	}
	w.visiting.usage.Store(&usage)
	return w.meter.reset()
}

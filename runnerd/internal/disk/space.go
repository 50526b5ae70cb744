package disk

import (
	"context"
	"math"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/ballast"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/internal/exec/rankcopy"
	"skerry.internal/runnerd/transfer"
	"skerry.internal/runnerd/upkeep"
)

// concurrentMeasurements limits the directory walks that storage calls cause.
const concurrentMeasurements = 2

// ReleaseForStart frees the space that a start needs on a full disk, until keep is called.
func ReleaseForStart(dataDir string) (keep func()) {
	reserve := ballast.File{Path: filepath.Join(dataDir, "start-reserve"), Size: 16 << 20}
	_, released := reserve.Release()
	return func() { reserve.Keep(released) }
}

// LowOnSpace reports whether caches should shrink. That is before work is refused.
func (g *Group) LowOnSpace(ctx context.Context) bool {
	limits, _ := g.Keeper.Limits(ctx) // Admit reports this error
	return slices.ContainsFunc(limits, func(l upkeep.Limit) bool { return l.Left < l.Low })
}

// Spare returns how many bytes can be added before the nearest limit.
func (g *Group) Spare(ctx context.Context) int64 {
	g.Keeper.Refresh()
	limits, _ := g.Keeper.Limits(ctx) // Admit reports this error
	spare := int64(math.MaxInt64)
	var fs unix.Statfs_t
	if g.Store.Statfs(g.runner.DataDir, &fs) == nil { // store.min_free may be 0
		spare = int64(fs.Bavail) * fs.Bsize
	}
	for _, l := range limits {
		if !l.Counts {
			spare = min(spare, l.Left)
		}
	}
	return max(spare, 0)
}

// Watch starts the tasks that keep one agent from filling the disk for the others, and that recover when
// space returns. They run until StopTasks, as do the tasks of other groups in more.
func (g *Group) Watch(meter diskuse.Meter, copies *rankcopy.Copies, transfers *transfer.Manager, more ...func(context.Context)) *diskuse.Service {
	ctx, cancel := context.WithCancel(context.Background())
	g.stopTasks = cancel
	log := g.runner.Log
	brake := diskuse.Brake{Space: g.Keeper, Writers: meter.Writers, Log: log}
	reclaim := func(ctx context.Context, head string, keep int) error {
		return g.Keeper.Reclaim(ctx, head, keep, transfers.ForgetServed)
	}
	collect := func(ctx context.Context) {
		if err := reclaim(ctx, "", 0); err != nil && ctx.Err() == nil {
			log.Error("collection failed", "err", err)
		}
	}
	g.tasks.Go(func() { g.Guard.Run(ctx, meter.Measure) })
	g.tasks.Go(func() { brake.Run(ctx) })
	g.tasks.Go(func() { g.Overflow.Budget.Run(ctx) })
	g.tasks.Go(func() { g.Overflow.Run(ctx, meter) })
	g.tasks.Go(func() { copies.Run(ctx) })
	g.tasks.Go(func() { copies.FreeSpace(ctx, g.LowOnSpace) })
	g.tasks.Go(func() { meter.Workspaces.RetryCommits(ctx, collect) })
	g.tasks.Go(func() { copies.Workspaces.RetryCommits(ctx, collect) })
	for _, task := range more {
		g.tasks.Go(func() { task(ctx) })
	}
	return &diskuse.Service{Meter: meter, Guard: g.Guard, Runner: g.runner.Name, Dir: g.runner.DataDir, Reclaim: reclaim,
		Measuring: make(chan struct{}, concurrentMeasurements)}
}

// StopTasks ends what Watch has started.
func (g *Group) StopTasks() {
	if g.stopTasks != nil {
		g.stopTasks()
		g.tasks.Wait()
	}
}

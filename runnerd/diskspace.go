package runnerd

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/ballast"
	"skerry.internal/runnerd/internal/disk/diskuse"
	"skerry.internal/runnerd/outputs"
	"skerry.internal/runnerd/upkeep"
)

// concurrentMeasurements limits the directory walks that storage calls cause.
const concurrentMeasurements = 2

// releaseForStart frees the space that a start needs on a full disk, until keep is called.
func releaseForStart(dataDir string) (keep func()) {
	reserve := ballast.File{Path: filepath.Join(dataDir, "start-reserve"), Size: 16 << 20}
	_, released := reserve.Release()
	return func() { reserve.Keep(released) }
}

// lowOnSpace reports whether caches should shrink. That is before work is refused.
func lowOnSpace(ctx context.Context, keeper *upkeep.Keeper) bool {
	limits, _ := keeper.Limits(ctx) // Admit reports this error
	return slices.ContainsFunc(limits, func(l upkeep.Limit) bool { return l.Left < l.Low })
}

// watchDisk starts the tasks that keep one agent from filling the disk for the others
// and that recover when space returns. They run until Close.
func (d *Daemon) watchDisk(results *outputs.Store) *diskuse.Service {
	ctx, cancel := context.WithCancel(context.Background())
	d.stopDiskTasks = cancel
	log := d.deps.Logger
	meter := diskuse.Meter{Store: d.store, Workspaces: d.workspaces, Engine: d.engine, Outputs: results, Images: d.imageStore, Layers: d.instances.Layers(),
		Environments: d.environments, Workers: d.workers, Copies: d.rankCopies.Workspaces.All, Revisions: d.revisions.All}
	brake := diskuse.Brake{Space: d.keeper, Writers: meter.Writers, Log: log}
	reclaim := func(ctx context.Context, head string, keep int) error {
		return d.keeper.Reclaim(ctx, head, keep, d.transfers.ForgetServed)
	}
	d.diskTasks.Go(func() { d.diskGuard.Run(ctx, meter.Measure) })
	d.diskTasks.Go(func() { protectFromCleaners(ctx, d) })
	d.diskTasks.Go(func() { brake.Run(ctx) })
	d.diskTasks.Go(func() { d.rankCopies.Run(ctx) })
	low := func(ctx context.Context) bool { return lowOnSpace(ctx, d.keeper) }
	d.diskTasks.Go(func() { d.rankCopies.FreeSpace(ctx, low) })
	d.diskTasks.Go(func() {
		d.instances.Volumes().EvictCaches(ctx, func(idle time.Duration) bool {
			after := d.settings.Load().images.EvictAfter
			return after > 0 && idle > after || low(ctx)
		})
	})
	collect := func(ctx context.Context) {
		if err := reclaim(ctx, "", 0); err != nil && ctx.Err() == nil {
			log.Error("collection failed", "err", err)
		}
	}
	d.diskTasks.Go(func() { d.workspaces.RetryCommits(ctx, collect) })
	d.diskTasks.Go(func() { d.rankCopies.Workspaces.RetryCommits(ctx, collect) })
	return &diskuse.Service{Meter: meter, Guard: d.diskGuard, Runner: d.cfg.Name, Dir: d.cfg.DataDir, Reclaim: reclaim,
		Measuring: make(chan struct{}, concurrentMeasurements)}
}

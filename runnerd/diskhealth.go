package runnerd

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/host/health"
)

// pilotPatience is how long a leaving pilot waits for its disk, so that it can hand its data over.
const pilotPatience = time.Minute

// settleTime is several times the interval at which instances repeat a save that failed.
const settleTime = 30 * time.Second

const metaDiskTrouble = "disk_trouble"

// newDisk needs the journal.
func newDisk(ctx context.Context, d *Daemon) *health.Disk {
	disk := health.NewDisk(health.DeviceOf(d.cfg.DataDir), d.deps.Logger)
	var last health.Trouble
	if text, err := d.journal.Meta(ctx, metaDiskTrouble); err == nil && json.Unmarshal([]byte(text), &last) == nil {
		disk.SetLastTrouble(last)
	}
	d.deps.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_disk_failed",
		Help: "1 while the disk of data_dir returns errors, hangs or is read-only. The runner takes no new work then."}, func() float64 {
		if disk.Problem() != "" {
			return 1
		}
		return 0
	}))
	return disk
}

// superviseDisk returns nil when ctx ends, or an error when the daemon cannot continue.
func superviseDisk(ctx context.Context, d *Daemon) error {
	var failedFor time.Duration
	storeFailure := make(chan error, 1)
	go func() { storeFailure <- awaitStoreFailure(ctx, d) }() // a hung disk blocks it
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-storeFailure:
			return err
		case <-time.After(time.Second):
		}
		why := d.disk.LastingProblem()
		if why == "" {
			failedFor = 0
			continue
		}
		failedFor += time.Second
		if job, _ := d.allocation.Status(); job.GetLeaving() != nil && failedFor > pilotPatience {
			return errors.New("the handover is impossible: " + why)
		}
	}
}

// awaitStoreFailure returns the store's error when the disk works again, or nil when ctx ends. Meanwhile it
// records the disk's troubles, so that the next daemon can mark the work whose marks were not written.
func awaitStoreFailure(ctx context.Context, d *Daemon) error {
	savedAt := time.Now()
	for saved := d.disk.LastTrouble(); pause.For(ctx, time.Second); {
		if d.disk.Problem() != "" {
			continue
		}
		failure := d.store.Failed()
		if failure != nil {
			d.disk.SetLastTrouble(health.Trouble{Detail: "the runner's disk has lost a write", Seen: time.Now()})
		}
		if saved.Detail == health.Full && time.Since(savedAt) > settleTime {
			d.disk.Settle(saved)
		}
		if last := d.disk.LastTrouble(); last != saved {
			text, _ := json.Marshal(last) // it has only a text and a time
			if d.journal.SetMeta(ctx, map[string]string{metaDiskTrouble: string(text)}) != nil {
				continue
			}
			saved, savedAt = last, time.Now()
		}
		if failure != nil && d.disk.Check(ctx) == nil {
			d.imageStore.Guard.DropUnsynced()
			return failure
		}
	}
	return nil
}

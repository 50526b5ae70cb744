package runnerd

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/health"
)

// pilotPatience is how long a leaving pilot waits for its disk, so that it can hand its data over.
const pilotPatience = time.Minute

func newDisk(dir string, deps Deps) *health.Disk {
	disk := health.NewDisk(health.DeviceOf(dir), deps.Logger)
	deps.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_disk_failed",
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
	go func() { // a hung disk blocks it
		for pause.For(ctx, time.Second) {
			if err := d.store.Failed(); err != nil && d.disk.Check(ctx) == nil {
				storeFailure <- err
				return
			}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-storeFailure:
			return err
		case <-time.After(time.Second):
		}
		why := d.disk.Problem()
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

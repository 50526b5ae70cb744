package disk

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/host/health"
)

// pilotPatience is how long a leaving pilot waits for its disk, so that it can hand its data over.
const pilotPatience = time.Minute

// settleTime is several times the interval at which instances repeat a save that failed.
const settleTime = 30 * time.Second

const metaDiskTrouble = "disk_trouble"

// newHealth needs the journal.
func (g *Group) newHealth(ctx context.Context) *health.Disk {
	disk := health.NewDisk(health.DeviceOf(g.runner.DataDir), g.runner.Log)
	var last health.Trouble
	if text, err := g.Journal.Meta(ctx, metaDiskTrouble); err == nil && json.Unmarshal([]byte(text), &last) == nil {
		disk.SetLastTrouble(last)
	}
	g.runner.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_disk_failed",
		Help: "1 while the disk of data_dir returns errors, hangs or is read-only. The runner takes no new work then."}, func() float64 {
		if disk.Problem() != "" {
			return 1
		}
		return 0
	}))
	return disk
}

// Supervise returns nil when ctx ends, or an error when the daemon cannot continue.
func (g *Group) Supervise(ctx context.Context, clock *allocation.Clock) error {
	var failedFor time.Duration
	storeFailure := make(chan error, 1)
	go func() { storeFailure <- g.awaitStoreFailure(ctx) }() // a hung disk blocks it
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-storeFailure:
			return err
		case <-time.After(time.Second):
		}
		why := g.Health.LastingProblem()
		if why == "" {
			failedFor = 0
			continue
		}
		failedFor += time.Second
		if job, _ := clock.Status(); job.GetLeaving() != nil && failedFor > pilotPatience {
			return errors.New("the handover is impossible: " + why)
		}
	}
}

// awaitStoreFailure returns the store's error when the disk works again, or nil when ctx ends. Meanwhile it
// records the disk's troubles, so that the next daemon can mark the work whose marks were not written.
func (g *Group) awaitStoreFailure(ctx context.Context) error {
	savedAt := time.Now()
	for saved := g.Health.LastTrouble(); pause.For(ctx, time.Second); {
		if g.Health.Problem() != "" {
			continue
		}
		failure := g.Store.Failed()
		if failure != nil {
			g.Health.SetLastTrouble(health.Trouble{Detail: "the runner's disk has lost a write", Seen: time.Now()})
		}
		if saved.Detail == health.Full && time.Since(savedAt) > settleTime {
			g.Health.Settle(saved)
		}
		if last := g.Health.LastTrouble(); last != saved {
			text, _ := json.Marshal(last) // it has only a text and a time
			if g.Journal.SetMeta(ctx, map[string]string{metaDiskTrouble: string(text)}) != nil {
				continue
			}
			saved, savedAt = last, time.Now()
		}
		if failure != nil && g.Health.Check(ctx) == nil {
			g.Health.Recovering()
			return failure
		}
	}
	return nil
}

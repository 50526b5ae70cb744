package devices

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/journal"
)

// Devices are a runner's accelerators.
type Devices struct {
	*npu.Keeper
	journal *journal.Journal
	ledger  *ledger
	// shared is set if the operator allows outside processes.
	shared bool
}

// remembered is how far back use counts for who comes first: five half-lives.
const remembered = 5 * 24 * time.Hour

// Open takes up the leases of before. Start, after executions were recovered,
// begins to look at the host.
func Open(ctx context.Context, cfg npu.KeeperConfig, drivers []npu.Driver, j *journal.Journal, probe npu.Prober, log *slog.Logger) (*Devices, error) {
	leases := &ledger{journal: j}
	keeper, err := npu.NewKeeper(ctx, cfg, drivers, leases, probe, log)
	if err != nil {
		return nil, err
	}
	if err := j.EachEnded(ctx, time.Now().Add(-remembered), keeper.Charge); err != nil {
		return nil, err
	}
	return &Devices{keeper, j, leases, cfg.Health.Share}, nil
}

// Request is what the keeper is asked for an execution.
func Request(record *skerryv1.Execution, want execution.Devices, timeout time.Duration) npu.Request {
	return npu.Request{ID: cmp.Or(want.Lease, record.GetId()), Agent: record.GetAgent(), Family: want.Family, Workload: want.Workload, Count: want.Count, Kind: want.Kind,
		MinMemory: want.MinMemory, Priority: want.Priority, Queued: record.GetTimes().GetAccepted().AsTime(), Limit: timeout}
}

// Acquire implements execution.Launcher.
func (d *Devices) Acquire(ctx context.Context, record *skerryv1.Execution, l execution.Launch) error {
	_, err := d.Keeper.Acquire(ctx, Request(record, *l.Devices, l.Timeout))
	if errors.Is(err, npu.ErrImpossible) || errors.Is(err, npu.ErrQueueFull) || errors.Is(err, npu.ErrInvalid) {
		return &execution.RefusedError{Detail: err.Error()}
	}
	return err
}

// Held implements execution.Launcher.
func (d *Devices) Held(id string) []*skerryv1.DeviceUse {
	g, _ := d.Lease(id)
	out := make([]*skerryv1.DeviceUse, 0, len(g.Devices))
	for _, device := range g.Devices {
		out = append(out, &skerryv1.DeviceUse{Id: string(device.ID), Kind: device.Kind, Model: device.Model})
	}
	return out
}

// WaitingFor implements execution.Launcher.
func (d *Devices) WaitingFor(id string) string {
	o, waits := d.Outlook(id)
	if !waits {
		return ""
	}
	text := describeWait(o)
	if o.Busy > 0 {
		text += fmt.Sprintf(", with %d more in use outside Skerry", o.Busy)
	}
	if o.Quarantined > 0 {
		text += fmt.Sprintf(", with %d more in quarantine", o.Quarantined)
	}
	return text
}

func describeWait(o npu.Outlook) string {
	switch {
	case o.AgentFull:
		return "devices: the agent holds as many as it may"
	case o.Have < o.Count:
		return fmt.Sprintf("devices: it needs %d, and the runner offers %d now", o.Count, o.Have)
	case o.Scattered:
		return fmt.Sprintf("devices: %d are free, but the topology connects no %d of them", o.Free, o.Count)
	case o.Ahead > 0:
		return fmt.Sprintf("devices: %d requests come before it, %d of %d are free", o.Ahead, o.Free, o.Have)
	}
	return fmt.Sprintf("devices: %d of %d are free", o.Free, o.Have)
}

// Usage sums up leases between two times; agent "": of all.
func (d *Devices) Usage(ctx context.Context, agent string, from, to time.Time) ([]journal.Use, error) {
	return d.journal.DeviceUse(ctx, agent, from, to)
}

package instances

import (
	"context"
	"fmt"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/occupancy"
)

// acquireChips waits for the run's lease. The sandbox's Release ends it.
func (r *Run) acquireChips(ctx context.Context) error {
	x, record := r.Instance, r.Instance.Record()
	if record.Lease() == "" {
		return nil
	}
	x.Note(instancestate.Waiting{}) // Status asks the broker
	return x.m.cfg.Launcher.BeginLease(ctx, x.agent, record.Chips.Queued, record.Launch)
}

// HoldsLease reports whether a lease belongs to the current run of an instance.
func HoldsLease(m *Manager, lease string) bool {
	x := m.get(instancestate.HolderOf(lease))
	return x != nil && x.Record().Lease() == lease
}

// checkPilotChips refuses a start that would wait for other instances, so that the pool starts another pilot. It needs mu.
func checkPilotChips(m *Manager, req Request) error {
	if req.Chips == nil || m.cfg.Cutoff() == nil {
		return nil
	}
	m.capacity.awaited.Store(true)
	held, earlier := 0, 0
	for _, x := range m.byID {
		r, run := x.current()
		if r.Lease() == "" {
			continue
		}
		if held += r.Launch.Devices.Count; time.Since(run.began) >= req.Waited.Queue {
			earlier += r.Launch.Devices.Count
		}
	}
	fits := func(held int) bool { return held == 0 || held+req.Chips.Count <= req.RunnerChips }
	if fits(held) {
		return nil
	}
	e := problem.Limit("spec.npu", fmt.Sprintf("%d chips of this pilot, of which instances hold %d", req.RunnerChips, held), "wait, or stop some")
	return occupancy.Lacks(e, instancerecord.LacksChips, fits(earlier))
}

package instances

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

// Sizes are measured every busySizes while starts arrive, and otherwise every idleSizes, or as scanPause allows.
const busySizes, idleSizes = 250 * time.Millisecond, 15 * time.Second

// size is what a run's memory has been.
type size struct {
	peak     atomic.Int64
	measured atomic.Pointer[time.Time]
}

// watchSizes measures the live instances, less often if that is slow.
func watchSizes(ctx context.Context, m *Manager) {
	var nextIdle time.Time
	for delay := busySizes; pause.For(ctx, delay); {
		if awaitsMemory(m) {
			checkEased(m)
		} else if time.Now().Before(nextIdle) && time.Since(time.Unix(m.capacity.asked.Load(), 0)) > idleSizes {
			continue
		}
		inits := accepting(ctx, m)
		now := time.Now()
		nextIdle = now.Add(max(idleSizes, time.Duration(len(inits))*scanPause))
		if len(inits) == 0 {
			continue
		}
		sizes := m.cfg.Memory.Sizes(slices.DeleteFunc(slices.Collect(maps.Values(inits)), func(pid int) bool { return pid == 0 }))
		for r, init := range inits {
			r.size.peak.Store(max(r.size.peak.Load(), sizes[init]))
			r.size.measured.Store(&now)
		}
		delay = min(max(8*time.Since(now), busySizes), 3*busySizes)
	}
}

// accepting returns the runs that have a sandbox, with the pid of its init, or 0.
func accepting(ctx context.Context, m *Manager) map[*Run]int {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	inits := map[*Run]int{}
	for _, x := range m.where((*instancestate.Record).Live) {
		if record, r := x.current(); record.Run.Accepting {
			inits[r] = r.sandbox.Init(ctx)
		}
	}
	return inits
}

// watchKills marks the instances that lose a process for the host's memory. No verdict reports a background process.
func watchKills(ctx context.Context, m *Manager) {
	for pause.For(ctx, tickEvery) {
		kills := m.cfg.Memory.HostKills()
		m.capacity.kills.Store(kills)
		for _, x := range m.where(func(r *instancestate.Record) bool { return r.Run.Accepting && !r.Hit() }) {
			if _, r := x.current(); r.killsChecked != kills && r.checkKills(ctx) == nil {
				r.killsChecked = kills
			}
		}
	}
}

// watchGrowth wakes the supervisors whenever a quarter of the host's free memory has gone. Without a cgroup,
// each enforces its instance's limit by polling, and those of idle instances poll seldom.
func watchGrowth(ctx context.Context, m *Manager) {
	const every = 200 * time.Millisecond
	var most int64
	for !m.cfg.Cgroups.Memory && pause.For(ctx, every) {
		free := m.cfg.Memory.HostFree()
		most = max(most, free)
		if free >= most-most/4 {
			continue
		}
		most = free
		for _, x := range m.where(func(r *instancestate.Record) bool { return r.Run.Accepting }) {
			if record, r := x.current(); record.Run.Accepting {
				_ = r.checkKills(ctx) // any request for the status wakes the supervisor
			}
		}
	}
}

func (r *Run) checkKills(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	status, err := r.Handle().Status(ctx)
	if err != nil {
		return err
	}
	if status.HostMemory || r.Instance.m.cfg.Kills.Hit(status.LeaderPID, status.Started) {
		r.Instance.Note(instancestate.Fault{Cause: ending.HostMemory, Detail: supervisor.HostMemoryDetail})
		return nil
	}
	r.noteUnknownVictim(supervisor.Exit{Started: status.Started, Ended: time.Now()})
	return nil
}

// noteUnknownVictim annotates a run that may have lost a background process.
func (r *Run) noteUnknownVictim(exit supervisor.Exit) {
	if detail := r.Instance.m.cfg.Kills.UnknownVictim(exit); detail != "" {
		r.Instance.Note(instancestate.Suspected{{Cause: ending.MemoryKill, Detail: detail, Deadline: true}})
	}
}

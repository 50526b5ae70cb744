package instances

import (
	"cmp"
	"sync/atomic"
	"time"

	"skerry.internal/runnerd/internal/instancestate"
	"skerry.internal/runnerd/internal/occupancy"
	"skerry.internal/sandbox/supervisor"
)

// capacity is the state of admission.
type capacity struct {
	// gate needs the Manager's lock.
	gate *occupancy.Gate
	// asked is the Unix time of the latest request.
	asked atomic.Int64
	// kills is the host's latest count, or 0 during recovery.
	kills atomic.Int64
}

// room returns the limits and the free memory. It reads files, so it precedes the Manager's lock.
func (c *Config) room() occupancy.Runner {
	limits := c.Limits()
	r := occupancy.Runner{Max: limits.Max, Reserve: limits.Reserve, LimitedBy: limits.LimitedBy}
	if limits.MemoryPercent > 0 {
		r.Memory, r.Free = c.Memory.Room()
		r.Headroom = r.Memory / 100 * int64(100-limits.MemoryPercent)
	}
	return r
}

// checkCapacity returns an error if an instance may not become live. It needs mu.
func (m *Manager) checkCapacity(room occupancy.Runner, r *instancestate.Record) error {
	m.capacity.asked.Store(time.Now().Unix())
	for _, x := range m.live.all() {
		if other, run := x.current(); other.Live() {
			room.Live = append(room.Live, occupant(other, &run.size))
		}
	}
	if len(room.Live) == 0 && len(m.cfg.Executions.All()) == 0 { // nothing that the runner could wait for
		room.Memory = 0
	}
	return m.capacity.gate.Admit(room, occupant(r, &size{}), time.Now())
}

func occupant(r *instancestate.Record, s *size) occupancy.Instance {
	spec := r.Status.Spec
	in := occupancy.Instance{Agent: r.Status.Agent, Family: r.Launch.Resources.Family, Group: cmp.Or(spec.Join, r.Status.Id),
		Request: r.Launch.Instance.Sandbox.Limits.Memory, Peak: s.peak.Load()}
	if spec.Group != "" {
		in.Group, in.Grouped = in.Agent+" "+spec.Group, true
	}
	if r.Status.Started == nil {
		in.Delayed = time.Since(r.Status.Created.AsTime())
	}
	if at := s.measured.Load(); at != nil && r.Status.Started != nil {
		in.Observed = max(min(at.Sub(r.Status.Started.AsTime()), at.Sub(r.Main.Released)), 0)
	}
	return in
}

// noteSize keeps the size of a run that has done its work, for the admission of later ones.
func (r *Run) noteSize(exited *instancestate.Record) {
	exit, m := exited.Run.End.Exit, r.Instance.m
	if exit.Kind == supervisor.KindStartFailed || exited.Main.Held {
		return
	}
	in := occupant(exited, &r.size)
	in.Peak = max(in.Peak, exit.Usage.MaxRSSBytes)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.capacity.gate.Ended(in, time.Now())
}

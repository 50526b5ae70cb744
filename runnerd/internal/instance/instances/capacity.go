package instances

import (
	"cmp"
	"sync/atomic"
	"time"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/occupancy"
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
	// freed counts the changes after which a refused start may fit. awaited says that the runner has been full since
	// it was last empty, so that changes signals each.
	freed   atomic.Uint64
	awaited atomic.Bool
	changes chan struct{}
}

func (c *capacity) free() {
	c.freed.Add(1)
	if !c.awaited.Load() {
		return
	}
	select {
	case c.changes <- struct{}{}:
	default:
	}
}

// Freed signals that the coordinator should get a Report now. m may be nil.
func Freed(m *Manager) <-chan struct{} {
	if m == nil {
		return nil
	}
	return m.capacity.changes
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
func (m *Manager) checkCapacity(room occupancy.Runner, r *instancestate.Record, waited time.Duration) error {
	m.capacity.asked.Store(time.Now().Unix())
	awaited := m.capacity.awaited.Swap(true) // first, so that no end goes unreported
	room, in := withLive(m, room), occupant(r, &size{})
	in.Waited = waited
	err := m.capacity.gate.Admit(room, in, time.Now())
	m.capacity.awaited.Store(err != nil || len(room.Live)+1 >= room.Max || awaited && len(room.Live) > 0)
	return err
}

// refuseWaiting refuses a start whose turn has not come. The error names a limit if the start would exceed one.
func refuseWaiting(m *Manager, req Request, r *instancestate.Record) error {
	room := m.cfg.room()
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := checkPilotChips(m, req); err != nil {
		return err
	}
	if err := m.capacity.gate.Check(withLive(m, room), occupant(r, &size{}), time.Now()); err != nil {
		return err
	}
	return problem.Limit("", "the capacity of this runner, for which earlier starts wait", "repeat the call").Retry()
}

// withLive needs mu.
func withLive(m *Manager, room occupancy.Runner) occupancy.Runner {
	for _, x := range m.live.all() {
		if other, run := x.current(); other.Live() {
			in := occupant(other, &run.size)
			in.Age = time.Since(run.began)
			room.Live = append(room.Live, in)
		}
	}
	if len(room.Live) == 0 && len(m.cfg.Executions.All()) == 0 { // nothing that the runner could wait for
		room.Memory = 0
	}
	return room
}

// checkEased reports memory that has become free without the end of an instance.
func checkEased(m *Manager) {
	room := m.cfg.room()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.capacity.gate.Eased(withLive(m, room), time.Now()) {
		m.capacity.free()
	}
}

func awaitsMemory(m *Manager) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.capacity.gate.AwaitsMemory()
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

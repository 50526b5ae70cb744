package pools

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/input"
	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/rpcerr"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// overdue is how long after its allocation's end a pilot without a link counts as gone.
	overdue = 2 * time.Minute
	// sendTime is kept free of an allocation, for the move and the call.
	sendTime = time.Second
)

// pilot is what the leader has learned from one.
type pilot struct {
	// allocation is nil before the first poll.
	allocation *skerryv1.Allocation
	// cursor is how far its executions are on storage runners.
	cursor    uint64
	idleSince time.Time
	// counted: a plan has known its capacity.
	counted bool
}

func pilotName(pool, suffix string) string { return pool + "-pilot-" + suffix }

func byAge(pilots []*raftlogv1.Pilot) []*raftlogv1.Pilot {
	slices.SortStableFunc(pilots, func(a, b *raftlogv1.Pilot) int { return a.GetCreated().AsTime().Compare(b.GetCreated().AsTime()) })
	return pilots
}

// accepting describes a pilot that takes work, or returns nil. It needs mu.
func (m *Manager) accepting(view state.Reader, name string) *machine {
	p, l, runner, record := m.pilots[name], m.Links.Open(name), view.Runner(name), view.Pilot(name)
	if p == nil || l == nil || record == nil || p.allocation == nil || p.allocation.GetLeaving() != nil || record.GetReason() != "" ||
		runner.GetSchedule() != "" || runner.GetState() != skerryv1.RunnerUp || runner.GetStorageOnly() {
		return nil
	}
	told := l.Inventory()
	if told.Capacity == nil {
		return nil
	}
	out := &machine{name: name, pool: record.GetPool(), labels: runner.GetLabels(), size: amount{slots: max(runner.GetSlots(), 1), cpus: told.Capacity.GetCpus(), memory: told.Capacity.GetMemory()}}
	for _, d := range told.Devices {
		out.size.npus += d.GetCount()
	}
	for _, v := range told.Volumes {
		out.volumes = append(out.volumes, v.GetName())
	}
	out.most = amount{1, out.size.npus, told.Capacity.GetMaxCpus(), told.Capacity.GetMaxMemory()}
	if cutoff := p.allocation.GetCutoff(); cutoff != nil {
		if out.longest = cutoff.AsTime().Sub(m.Store.Now()) - sendTime; out.longest <= 0 {
			return nil
		}
	}
	return out
}

// tendPilot takes a pilot's next step. It needs mu.
func (m *Manager) tendPilot(ctx context.Context, view state.Reader, record *raftlogv1.Pilot) {
	name, l := record.GetName(), m.Links.Get(record.GetName())
	p := cmp.Or(m.pilots[name], &pilot{})
	m.pilots[name] = p
	if l != nil && !record.GetGone() {
		m.start(ctx, "poll "+name, func() error {
			_, err := m.poll(ctx, l, p, &skerryv1.PollPilotRequest{WaitMs: input.MaxWaitMS})
			return err
		})
	}
	switch leaving, expires := p.allocation.GetLeaving(), p.allocation.GetExpires(); {
	case record.GetGone():
		m.evacuate(ctx, view, record, p)
	case l == nil && expires != nil && m.Store.Now().Sub(expires.AsTime()) > overdue:
		m.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: skerryv1.PilotTimeLimit, Message: "the allocation ended while the pilot was not connected", Gone: true})
	case view.Runner(name) == nil && (record.GetReason() != "" || p.allocation != nil || len(view.WorkspacesOfRunner(name)) > 0):
		m.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: skerryv1.PilotRemoved, Message: "an admin removed its runner", Gone: true})
	case record.GetReason() == "" && leaving != nil:
		m.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: cmp.Or(input.Clip(leaving.GetReason(), maxReason), "UNKNOWN"), Message: input.Clip(leaving.GetMessage(), input.MaxDetail)})
	case record.GetReason() == "" || l == nil:
	case leaving == nil:
		m.start(ctx, name, func() error {
			_, err := m.poll(ctx, l, p, &skerryv1.PollPilotRequest{Leave: endOf(record)})
			return err
		})
	default:
		m.evacuate(ctx, view, record, p)
	}
}

func endOf(p *raftlogv1.Pilot) *skerryv1.PoolProblem {
	if p.GetReason() == "" {
		return nil
	}
	return &skerryv1.PoolProblem{Reason: p.GetReason(), Message: p.GetMessage()}
}

// leave records that a pilot ends. It needs mu.
func (m *Manager) leave(ctx context.Context, op *raftlogv1.Pilot) {
	m.start(ctx, op.GetName(), func() error {
		return m.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_EndPilot{EndPilot: op}})
	})
}

// evacuate sends a leaving pilot's workspaces home, and then removes it. It needs mu.
func (m *Manager) evacuate(ctx context.Context, view state.Reader, record *raftlogv1.Pilot, p *pilot) {
	name, cutoff := record.GetName(), p.allocation.GetCutoff()
	if l := m.Links.Get(name); l != nil && record.GetGone() {
		m.start(ctx, name, func() error { _ = l.Conn.Close(); return rpcerr.Unreachable(name) }) // nothing may wait for it
		return
	}
	force := cutoff != nil && !m.Store.Now().Before(cutoff.AsTime())
	workspaces := view.WorkspacesOfRunner(name)
	for _, ws := range workspaces {
		switch {
		case record.GetGone() || ws.GetLost():
			m.start(ctx, ws.GetId(), func() error { return m.Mover.Recover(ctx, ws, m.homeOf(ws)) })
		case ws.GetRestore() == nil && (force || !m.hasWork(name, ws.GetId())):
			m.start(ctx, ws.GetId(), func() error { return m.Mover.MoveIdle(ctx, ws, m.homeOf(ws), force) })
		}
	}
	if !record.GetGone() && len(m.unsaved(view, name)) > 0 {
		m.start(ctx, "artifacts "+name, func() error { return m.saveArtifacts(ctx, name) })
	}
	needed := slices.ContainsFunc(view.Restoring(), func(ws *raftlogv1.Workspace) bool {
		return view.Branch(ws.GetHandover()).GetRunner() == name || ws.GetRestore().GetRunner() == name
	})
	if len(workspaces) == 0 && !m.hasWork(name, "") && (record.GetGone() || !needed && len(m.unsaved(view, name)) == 0) {
		m.start(ctx, name, func() error { return m.remove(ctx, record, p) })
	}
}

// hasWork reports whether a pilot has a held execution of a workspace, or of any. It needs mu.
func (m *Manager) hasWork(pilot, workspace string) bool {
	for _, e := range m.entries {
		if e.pilot == pilot && (workspace == "" || e.GetWorkspace() == workspace && !e.finished) {
			return true
		}
	}
	return false
}

// unsaved lists the artifact versions of a pilot that only pilots have.
func (m *Manager) unsaved(view state.Reader, pilot string) []*raftlogv1.ArtifactVersion {
	return slices.DeleteFunc(view.ArtifactsAt(pilot), func(v *raftlogv1.ArtifactVersion) bool {
		return slices.ContainsFunc(v.GetCopies(), func(name string) bool { return view.Runner(name) != nil && view.Pilot(name) == nil })
	})
}

func (m *Manager) saveArtifacts(ctx context.Context, pilot string) (err error) {
	view := m.Store.Read()
	for _, v := range m.unsaved(view, pilot) {
		home := m.homeOf(cmp.Or(view.Homed(v.GetAgent()), &raftlogv1.Workspace{Agent: v.GetAgent()}))
		err = cmp.Or(err, m.CopyArtifact(ctx, v, home))
	}
	return err
}

// remove takes the last records of a pilot that has no data left, and deregisters it.
func (m *Manager) remove(ctx context.Context, record *raftlogv1.Pilot, p *pilot) error {
	name := record.GetName()
	if !record.GetGone() {
		if err := m.dismiss(ctx, name, p); err != nil {
			return err
		}
	}
	m.mu.Lock()
	job, err := proto.Marshal(m.observed(record.GetPool()).jobs[name])
	m.mu.Unlock()
	if err == nil {
		err = m.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RemovePilot{RemovePilot: &raftlogv1.Pilot{Name: name, Job: job}}})
	}
	if err != nil {
		return err
	}
	m.Logger.InfoContext(ctx, "pilot ended", "pilot", name, "reason", record.GetReason(), "gone", record.GetGone())
	m.update(func() { m.observed(record.GetPool()).countEnd(record.GetReason()) })
	return nil
}

func (m *Manager) dismiss(ctx context.Context, name string, p *pilot) error {
	l := m.Links.Get(name)
	if l == nil {
		return rpcerr.Unreachable(name)
	}
	for more := true; more; {
		var err error
		if more, err = m.poll(ctx, l, p, &skerryv1.PollPilotRequest{}); err != nil {
			return err
		}
	}
	_ = m.CollectUsage(ctx, name) // it logs failures, which must not keep the pilot
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	_, _ = l.Pilot.DismissPilot(ctx, connect.NewRequest(&skerryv1.DismissPilotRequest{})) // it may exit before it responds
	return nil
}

package pools

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// overdue is how long after its allocation's end a pilot without a link counts as gone,
	// unless its provisioner knows better.
	overdue = 2 * time.Minute
	// sendTime is kept free of an allocation, for the move and the call.
	sendTime = time.Second
	// borrowerWait is how long a leaving pilot without a cutoff stays for the readers of its images.
	borrowerWait = 10 * time.Minute
)

func pilotName(pool, suffix string) string { return pool + "-pilot-" + suffix }

func byAge(pilots []*raftlogv1.Pilot) []*raftlogv1.Pilot {
	slices.SortStableFunc(pilots, func(a, b *raftlogv1.Pilot) int { return a.GetCreated().AsTime().Compare(b.GetCreated().AsTime()) })
	return pilots
}

// lifecycle follows each pilot, and empties and removes it when it leaves.
type lifecycle struct {
	store        statestore.Store
	links        links.Directory
	logger       *slog.Logger
	copyArtifact func(ctx context.Context, v *raftlogv1.ArtifactVersion, runner string) error
	collectUsage func(ctx context.Context, runner string) error
	holdings     holdings
	handover     handover
	borrowers    func(lender string) string
	queue        *queue
	fleet        *fleet
	jobs         *jobs
	mover        *mover
}

// tendPilot takes a pilot's next step. It needs mu.
func (c *lifecycle) tendPilot(ctx context.Context, view state.Reader, record *raftlogv1.Pilot) {
	name, l := record.GetName(), c.links.Get(record.GetName())
	p := cmp.Or(c.fleet.pilots[name], &pilot{})
	c.fleet.pilots[name] = p
	if l != nil && !record.GetGone() {
		c.jobs.start(ctx, "poll "+name, func() error {
			_, err := c.poll(ctx, l, p, &skerryv1.PollPilotRequest{WaitMs: input.MaxWaitMS})
			return err
		})
	}
	switch leaving, expires := p.allocation.GetLeaving(), p.allocation.GetExpires(); {
	case record.GetGone():
		c.evacuate(ctx, view, record, p)
	case l == nil && expires != nil && c.store.Now().Sub(expires.AsTime()) > overdue && !c.fleet.watched(record):
		c.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: skerryv1.PilotTimeLimit, Message: "the allocation ended while the pilot was not connected", Gone: true})
	case view.Runner(name) == nil && (record.GetReason() != "" || p.allocation != nil || len(view.WorkspacesOfRunner(name)) > 0):
		c.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: skerryv1.PilotRemoved, Message: "an admin removed its runner", Gone: true})
	case record.GetReason() == "" && leaving != nil:
		c.leave(ctx, &raftlogv1.Pilot{Name: name, Reason: cmp.Or(input.Clip(leaving.GetReason(), maxReason), "UNKNOWN"), Message: input.Clip(leaving.GetMessage(), input.MaxDetail)})
	case record.GetReason() == "" || l == nil:
	case leaving == nil:
		c.jobs.start(ctx, name, func() error {
			_, err := c.poll(ctx, l, p, &skerryv1.PollPilotRequest{Leave: endOf(record)})
			return err
		})
	default:
		c.evacuate(ctx, view, record, p)
	}
}

// leave records that a pilot ends. It needs mu.
func (c *lifecycle) leave(ctx context.Context, op *raftlogv1.Pilot) {
	c.jobs.start(ctx, op.GetName(), func() error {
		return apply(ctx, c.store, &raftlogv1.Command{Op: &raftlogv1.Command_EndPilot{EndPilot: op}})
	})
}

// evacuate sends a leaving pilot's workspaces home, and then removes it. It needs mu.
func (c *lifecycle) evacuate(ctx context.Context, view state.Reader, record *raftlogv1.Pilot, p *pilot) {
	name, cutoff := record.GetName(), p.allocation.GetCutoff()
	if l := c.links.Get(name); l != nil && record.GetGone() {
		c.jobs.start(ctx, "close "+name, func() error { _ = l.Conn.Close(); return rpcerr.Unreachable(name) }) // nothing may wait for it
		return
	}
	force := cutoff != nil && !c.store.Now().Before(cutoff.AsTime())
	workspaces := view.WorkspacesOfRunner(name)
	for _, ws := range workspaces {
		switch {
		case record.GetGone() || ws.GetLost():
			c.jobs.start(ctx, ws.GetId(), func() error { return c.mover.workspaces.Recover(ctx, ws, c.mover.homeOf(ws)) })
		case ws.GetRestore() == nil && (force || !c.queue.hasWork(name, ws.GetId())):
			c.jobs.start(ctx, ws.GetId(), func() error { return c.mover.workspaces.MoveIdle(ctx, ws, c.mover.homeOf(ws), force) })
		}
	}
	if !record.GetGone() && len(unsaved(view, name)) > 0 {
		c.jobs.start(ctx, "artifacts "+name, func() error { return c.saveArtifacts(ctx, name) })
	}
	needed := slices.ContainsFunc(view.Restoring(), func(ws *raftlogv1.Workspace) bool {
		return view.Branch(ws.GetHandover()).GetRunner() == name || ws.GetRestore().GetRunner() == name
	})
	needed = !force && c.awaitsInstances(ctx, name, cutoff != nil) || needed || c.queue.hasGang(view, record)
	c.noteBorrowers(name, p, force || record.GetGone())
	needed = needed || p.borrowers != ""
	if len(workspaces) == 0 && !c.queue.hasWork(name, "") && (record.GetGone() || !needed && len(unsaved(view, name)) == 0) {
		c.jobs.start(ctx, name, func() error { return c.remove(ctx, record, p) })
	}
}

// noteBorrowers updates the runners for which a leaving pilot waits. It needs mu.
func (c *lifecycle) noteBorrowers(name string, p *pilot, late bool) {
	p.awaitedSince = cmp.Or(p.awaitedSince, time.Now())
	if late || p.allocation.GetCutoff() == nil && time.Since(p.awaitedSince) > borrowerWait {
		p.borrowers = ""
		return
	}
	p.borrowers = c.borrowers(name)
}

func (c *lifecycle) saveArtifacts(ctx context.Context, pilot string) (err error) {
	view := c.store.Read()
	for _, v := range unsaved(view, pilot) {
		home := c.mover.homeOf(cmp.Or(view.Homed(v.GetAgent()), &raftlogv1.Workspace{Agent: v.GetAgent()}))
		err = cmp.Or(err, c.copyArtifact(ctx, v, home))
	}
	return err
}

// remove takes the last records of a pilot that has no data left, and deregisters it.
func (c *lifecycle) remove(ctx context.Context, record *raftlogv1.Pilot, p *pilot) error {
	name := record.GetName()
	lost, err := c.handOver(ctx, record)
	if err != nil {
		return err
	}
	if !record.GetGone() {
		if err := c.dismiss(ctx, name, p); err != nil {
			return err
		}
	}
	c.fleet.mu.Lock()
	job, err := proto.Marshal(c.fleet.observed(record.GetPool()).jobs[name])
	c.fleet.mu.Unlock()
	if err == nil {
		err = apply(ctx, c.store, &raftlogv1.Command{Op: &raftlogv1.Command_RemovePilot{RemovePilot: &raftlogv1.Pilot{Name: name, Job: job}}})
	}
	if err != nil {
		return err
	}
	c.holdings.ReportLoss(ctx, name, "was a pilot and has ended", lost)
	c.logger.InfoContext(ctx, "pilot ended", "pilot", name, "reason", record.GetReason(), "gone", record.GetGone())
	c.fleet.mu.update(func() { c.fleet.observed(record.GetPool()).countEnd(record.GetReason()) })
	return nil
}

// handOver returns what could not be saved.
func (c *lifecycle) handOver(ctx context.Context, record *raftlogv1.Pilot) (*raftlogv1.Holdings, error) {
	name := record.GetName()
	if !record.GetGone() {
		err := c.handover.Save(ctx, name, func(ctx context.Context, from *links.Link, agent, id string) error {
			return c.save(ctx, from, &skerryv1.EndedExecution{Id: id, Agent: agent}, true)
		})
		if err != nil {
			return nil, err
		}
	}
	lost := c.holdings.Ask(ctx, name)
	return lost, c.handover.MarkLost(ctx, name, lost)
}

func (c *lifecycle) dismiss(ctx context.Context, name string, p *pilot) error {
	l := c.links.Get(name)
	if l == nil {
		return rpcerr.Unreachable(name)
	}
	for more := true; more; {
		var err error
		if more, err = c.poll(ctx, l, p, &skerryv1.PollPilotRequest{}); err != nil {
			return err
		}
	}
	_ = c.collectUsage(ctx, name) // it logs failures, which must not keep the pilot
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	_, _ = l.Pilot.DismissPilot(ctx, connect.NewRequest(&skerryv1.DismissPilotRequest{})) // it may exit before it responds
	return nil
}

// unsaved lists the artifact versions of a pilot that only pilots have.
func unsaved(view state.Reader, pilot string) []*raftlogv1.ArtifactVersion {
	return slices.DeleteFunc(view.ArtifactsAt(pilot), func(v *raftlogv1.ArtifactVersion) bool {
		return slices.ContainsFunc(v.GetCopies(), func(name string) bool { return view.Runner(name) != nil && view.Pilot(name) == nil })
	})
}

func endOf(p *raftlogv1.Pilot) *skerryv1.PoolProblem {
	if p.GetReason() == "" {
		return nil
	}
	return &skerryv1.PoolProblem{Reason: p.GetReason(), Message: p.GetMessage()}
}

// end adds to endOf the runners for which the pilot waits.
func (p *pilot) end(record *raftlogv1.Pilot) *skerryv1.PoolProblem {
	end := endOf(record)
	if end != nil && p.borrowers != "" {
		end.Message = strings.TrimPrefix(end.GetMessage()+"; waiting for the readers of its images: "+p.borrowers, "; ")
	}
	return end
}

package pools

import (
	"cmp"
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// poll reads a pilot's allocation, and copies a page of its finished executions to
// their storage runners. A handover so has little left to copy.
func (c *lifecycle) poll(ctx context.Context, l *links.Link, p *pilot, req *skerryv1.PollPilotRequest) (more bool, err error) {
	c.fleet.mu.Lock()
	req.After, req.Known = p.cursor, p.allocation
	if p.allocation == nil {
		req.WaitMs = 0
	}
	c.fleet.mu.Unlock()
	res, err := l.Pilot.PollPilot(ctx, connect.NewRequest(req))
	if err != nil {
		return false, err
	}
	c.fleet.mu.update(func() {
		if now := res.Msg.GetAllocation(); p.allocation.GetLeaving() == nil || now.GetLeaving() != nil || req.GetKnown() == p.allocation {
			p.allocation = cmp.Or(now, &skerryv1.Allocation{})
		}
		for _, x := range res.Msg.GetEnded() {
			if e := c.queue.entries[x.GetId()]; e != nil && e.pilot == l.Name {
				e.finished = true
			}
		}
	})
	for _, x := range res.Msg.GetEnded() {
		if err := c.save(ctx, l, x, res.Msg.GetAllocation().GetLeaving() != nil); err != nil {
			return false, err
		}
	}
	c.fleet.mu.update(func() { p.cursor = max(p.cursor, res.Msg.GetCursor()) })
	return res.Msg.GetCursor() > req.GetAfter(), nil
}

// save copies an execution to its storage runner. A pilot can report only its own, and
// those that it was sent. For an agent without a workspace there, only a handover copies them.
func (c *lifecycle) save(ctx context.Context, pilot *links.Link, x *skerryv1.EndedExecution, handover bool) error {
	id, err := ids.Parse(ids.Execution, x.GetId())
	view := c.store.Read()
	own, home := id.Runner() == pilot.Number, view.RunnerByNumber(id.Runner()).GetName()
	if own && handover {
		home = routing.StorageOf(view, x.GetAgent())
	} else if own {
		home = view.Homed(x.GetAgent()).GetHome()
	}
	if err != nil || !view.Runner(home).GetStorageOnly() {
		return nil //nolint:nilerr // nobody could ask for it
	}
	storage, err := c.queue.open(ctx, home)
	if err != nil {
		return err
	}
	unlock, err := c.queue.copying.Lock(ctx, x.GetId())
	if err != nil {
		return err
	}
	defer unlock()
	var e *entry
	held := false
	if !c.queue.mu.await(ctx, func() bool {
		e = c.queue.entries[x.GetId()]
		held = e != nil && e.pilot == pilot.Name && e.GetAgent() == x.GetAgent()
		return e == nil || e.phase != changing // it can end before its start is acknowledged
	}) || !own && !held {
		return ctx.Err()
	}
	err = copyExecution(ctx, pilot, storage, x.GetAgent(), x.GetId())
	if connect.CodeOf(err) == connect.CodeNotFound { // a deletion has erased it
		if err = nil; held {
			_, err = storage.Held.EndHeld(ctx, connect.NewRequest(&skerryv1.EndHeldRequest{ExecutionId: x.GetId()}))
		}
	}
	if err == nil && held {
		c.queue.mu.update(func() { c.queue.close(e) })
	}
	return err
}

// Holds reports whether a permanent runner holds unfinished executions of a workspace. It is true if that is unknown.
func (r *Executions) Holds(ctx context.Context, runner, workspace string) bool {
	if r.store.Read().PoolRunner(runner) || !r.queue.holds(runner) {
		return false
	}
	if _, err := r.queue.open(ctx, runner); err != nil {
		return true
	}
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	for _, e := range r.queue.entries {
		if e.storage == runner && e.GetWorkspace() == workspace {
			return true
		}
	}
	return false
}

// Bring implements routing.HeldExecutions.
func (r *Executions) Bring(ctx context.Context, home string, ws *raftlogv1.Workspace, id string) error {
	from, to := r.links.Get(home), r.links.Get(ws.GetRunner())
	if from == nil || to == nil {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	unlock, err := r.queue.copying.Lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	if err := copyExecution(ctx, from, to, ws.GetAgent(), id); err != nil {
		return targetOf(to).Failure(ctx, err, routing.Reads)
	}
	return nil
}

// extent says how much of an execution is copied.
type extent int

const (
	recordAndLog extent = iota
	// recordOnly leaves the execution as a prune of logs would.
	recordOnly
)

func copyExecution(ctx context.Context, from, to *links.Link, agent, id string) error {
	return copyExtent(ctx, from, to, agent, id, recordAndLog)
}

func copyExtent(ctx context.Context, from, to *links.Link, agent, id string, what extent) error {
	ctx, reset := context.WithCancel(ctx) // after a failure, so that no partial log is stored
	defer reset()
	in, err := from.Pilot.ExportExecution(ctx, connect.NewRequest(&skerryv1.ExportExecutionRequest{Agent: agent, ExecutionId: id}))
	if err != nil {
		return err
	}
	defer func() { reset(); _ = in.Close() }()
	if !in.Receive() {
		return cmp.Or(in.Err(), io.ErrUnexpectedEOF)
	}
	if r := in.Msg().GetPart().GetRecord(); r.GetId() != id || r.GetAgent() != agent {
		return errors.New("the runner exported another execution")
	} else if r.GetRankOf() != nil {
		return nil // the record of rank 0 has its verdict and output
	}
	if what == recordOnly {
		dropOutput(in.Msg().GetPart().GetRecord())
	}
	out := to.Pilot.ImportExecution(ctx)
	for more := true; more; more = what == recordAndLog && in.Receive() {
		if out.Send(&skerryv1.ImportExecutionRequest{Part: in.Msg().GetPart()}) != nil {
			break // CloseAndReceive has the reason
		}
	}
	if in.Err() != nil {
		reset()
	}
	_, err = out.CloseAndReceive()
	return cmp.Or(in.Err(), err)
}

// dropOutput removes the excerpts of the log from a record.
func dropOutput(e *skerryv1.Execution) {
	for _, o := range []*skerryv1.Output{e.GetStdout(), e.GetStderr()} {
		if o != nil {
			o.Text = ""
			o.OmittedBytes = o.GetTotalBytes()
		}
	}
}

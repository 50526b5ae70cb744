package pools

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// follow starts the job that an execution needs once another runner may have it.
func (v *visitor) follow(ctx context.Context, view state.Reader, e *entry) {
	from, l := e.phase, v.links.Get(e.pilot)
	switch {
	case view.Runner(e.pilot) == nil:
		why := "runner " + e.pilot + " was removed before it reported the outcome"
		v.jobs.start(ctx, e.GetId(), func() error { return v.lose(ctx, e, from, why) })
	case l == nil:
	case from == unverified:
		v.jobs.start(ctx, e.GetId(), func() error { return v.queue.verify(ctx, e, l) })
	default:
		v.jobs.start(ctx, e.GetId(), func() error { return v.bringBack(ctx, e, l) })
	}
}

func (v *visitor) lose(ctx context.Context, e *entry, from phase, why string) error {
	_, err := v.queue.end(ctx, e, from, skerryv1.StateUnknown, &skerryv1.Verdict{Kind: skerryv1.VerdictLost, Detail: why})
	return err
}

// bringBack waits a limited time for an execution's end, and then copies its record and log to the runner that holds it.
func (v *visitor) bringBack(ctx context.Context, e *entry, l *links.Link) error {
	at := routing.Target{Link: l, Workspace: &raftlogv1.Workspace{Agent: e.GetAgent(), Runner: l.Name}}
	req := &skerryv1.GetExecutionRequest{ExecutionId: e.GetId(), WaitMs: new(uint32(input.MaxWaitMS))}
	res, err := routing.Forward(ctx, at, req, l.Executions.GetExecution, routing.Reads)
	if connect.IsWireError(err) && connect.CodeOf(err) == connect.CodeNotFound {
		return v.lose(ctx, e, sent, "runner "+l.Name+" has no record of it")
	}
	if err != nil || !skerryv1.Terminal(res.Msg.GetExecution().GetState()) {
		return err
	}
	v.chips.Withdraw(e.GetId())
	home, err := v.queue.open(ctx, e.storage)
	if v.queue.find(e.GetId()) == nil {
		// The home no longer holds it, and would not report its end. The visited runner does that only while the home has no record.
		return nil
	}
	if err == nil {
		err = copyExecution(ctx, l, home, e.GetAgent(), e.GetId())
	}
	if err == nil {
		v.queue.mu.update(func() {
			v.queue.close(e)
			if s := v.stays[e.GetWorkspace()]; s != nil && !s.use.GetIdle() {
				s.setUse(nil) // the last answer may still count this execution
			}
		})
	}
	return err
}

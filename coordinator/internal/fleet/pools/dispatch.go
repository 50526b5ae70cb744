package pools

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// dispatcher sends held executions to the runners that run them.
type dispatcher struct {
	store      statestore.Store
	queue      *queue
	finder     *finder
	router     router
	checkQuota func(ctx context.Context, procedure string, req any) *problem.Error
}

// send starts e on its workspace's runner. The runner that holds e records another one first,
// so that no third gets the request unless that one certainly has not (I3).
func (d *dispatcher) send(ctx context.Context, e *entry, ws *raftlogv1.Workspace) error {
	storage, err := d.queue.open(ctx, e.storage)
	if err != nil || e.GetId() == "" || !d.queue.take(e, waiting) {
		return err
	}
	pilot := ws.GetRunner()
	if pilot == e.storage {
		pilot = ""
	}
	assigned, err := assign(ctx, storage, e, pilot)
	if connect.CodeOf(err) == connect.CodeNotFound && pilot == "" { // an earlier call has arrived
		d.queue.release(e, sent, pilot)
		return nil
	}
	if err != nil {
		d.queue.release(e, unverified, pilot)
		return err
	}
	atRunner, err := d.sendAsAgent(ctx, e, ws, assigned)
	switch {
	case err == nil:
		d.queue.release(e, sent, pilot)
		return nil
	case refused(err) && atRunner && d.triesElsewhere(e, ws, err):
	case refused(err):
		if err = d.queue.refuse(ctx, e, changing, err); err == nil {
			return nil
		}
	}
	d.queue.release(e, unverified, pilot)
	return err
}

// sendAsAgent also reports whether the agent's token and quota have let the request go to the runner.
func (d *dispatcher) sendAsAgent(ctx context.Context, e *entry, ws *raftlogv1.Workspace, assigned *skerryv1.AssignHeldResponse) (atRunner bool, err error) {
	caller, err := d.callerOf(e)
	if err != nil {
		return false, err
	}
	req := assigned.GetRequest()
	ctx, done := context.WithCancel(auth.WithIdentity(ctx, caller))
	defer done()
	procedure, message := rpc.NPUServiceSubmitJobProcedure, any(req.GetJob())
	if req.GetShell() != nil {
		procedure, message = rpc.ExecutionServiceRunShellProcedure, req.GetShell()
	} else if req.GetCommand() != nil {
		procedure, message = rpc.ExecutionServiceRunCommandProcedure, req.GetCommand()
	}
	if refusal := d.checkQuota(ctx, procedure, message); refusal != nil {
		return false, refusal
	}
	return true, d.router.SendHeld(ctx, ws, e.GetId(), req, d.finder.terms(caller, ws, e.Held, assigned.GetSettings()))
}

// callerOf returns the identity that submitted e, with the defaults that it had then.
func (d *dispatcher) callerOf(e *entry) (auth.Identity, error) {
	view := d.store.Read()
	if !auth.Valid(view.Token(e.GetTokenId()), d.store.Now()) {
		return auth.Identity{}, auth.Unauthenticated("the token was revoked or has expired")
	}
	caller := auth.IdentityOf(view, view.Token(e.GetTokenId()), e.GetDelegated())
	if e.Defaults != nil && caller.Agent != nil {
		caller.Agent = proto.CloneOf(caller.Agent)
		caller.Agent.Defaults = e.GetDefaults()
	}
	return caller, nil
}

// refused reports whether an error says that the request did not start and never will.
func refused(err error) bool {
	p := problem.Of(err)
	if p == nil {
		return false
	}
	switch p.GetReason() {
	case problem.OutcomeUnknown, problem.Internal, problem.Fenced, problem.RunnerUnreachable, problem.ShuttingDown, problem.AllocationEnded,
		problem.WorkspaceMoving, problem.WaitingForPilot, problem.RunnerDraining:
		return false
	}
	return true
}

func assign(ctx context.Context, storage *links.Link, e *entry, pilot string) (*skerryv1.AssignHeldResponse, error) {
	res, err := storage.Held.AssignHeld(ctx, connect.NewRequest(&skerryv1.AssignHeldRequest{ExecutionId: e.GetId(), Pilot: pilot}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// describeError returns what an agent may see of an error.
func describeError(err error) string {
	var wire *connect.Error
	errors.As(problem.Connect(err), &wire)
	return input.Clip(wire.Message(), input.MaxDetail)
}

// verify asks a pilot whether it has e. If not, e waits again.
func (q *queue) verify(ctx context.Context, e *entry, pilot *links.Link) error {
	storage, err := q.open(ctx, e.storage)
	if err != nil || !q.take(e, unverified) {
		return err
	}
	_, err = pilot.Control.FindExecution(ctx, connect.NewRequest(&skerryv1.FindExecutionRequest{ExecutionId: e.GetId()}))
	if err == nil {
		q.release(e, sent, pilot.Name)
		return nil
	}
	if connect.CodeOf(err) == connect.CodeNotFound {
		switch _, err = assign(ctx, storage, e, ""); {
		case err == nil:
			q.release(e, waiting, "")
			return nil
		case connect.CodeOf(err) == connect.CodeNotFound:
			q.mu.update(func() { q.close(e) })
			return nil
		}
	}
	q.release(e, unverified, pilot.Name)
	return err
}

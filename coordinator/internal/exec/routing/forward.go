package routing

import (
	"cmp"
	"context"
	"errors"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// effect says what a caller can do when a link breaks during a call.
type effect struct {
	// changes: the call may have taken effect.
	changes bool
	// safe: repeating it does not do the work twice.
	safe   bool
	remedy string
}

// The effects of calls.
var (
	Reads        = effect{}
	Repeatable   = effect{changes: true, safe: true, remedy: "repeat the call with the same arguments"}
	keyed        = effect{changes: true, safe: true, remedy: "repeat the call with the same idempotencyKey"}
	unkeyed      = effect{changes: true, remedy: "check whether the work started before you repeat the call; an idempotencyKey makes repeating safe"}
	Unrepeatable = effect{changes: true, remedy: "check whether the change took effect before you repeat the call"}
)

// ByKey is the effect of a call that starts an execution.
func ByKey(idempotencyKey string) Effect {
	if idempotencyKey != "" {
		return keyed
	}
	return unkeyed
}

// StartOf is the effect of holding a request.
func StartOf(req *skerryv1.HeldRequest) Effect {
	return ByKey(cmp.Or(req.GetShell().GetOptions().GetIdempotencyKey(), req.GetCommand().GetOptions().GetIdempotencyKey(), req.GetJob().GetIdempotencyKey()))
}

// Effect names effect for other packages.
type Effect = effect

type unary[Req, Res any] func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// Forward makes the same call to the runner of to and gives its answer. It
// applies the caller's defaults to msg.
func Forward[Req, Res any](ctx context.Context, to Target, msg *Req, call unary[Req, Res], e effect) (*connect.Response[Res], error) {
	req := connect.NewRequest(msg)
	if err := to.prepare(ctx, req.Header(), msg); err != nil {
		return nil, err
	}
	res, err := call(ctx, req)
	if err != nil {
		return nil, to.Failure(ctx, err, e)
	}
	return connect.NewResponse(res.Msg), nil
}

// Failure passes an error that the runner answered on as it is, and words one
// of the link itself by what the call may have done.
func (t Target) Failure(ctx context.Context, err error, e effect) error {
	if t.unknownKey != nil && problem.Of(err).GetReason() == problem.RunnerDraining {
		return t.unknownKey
	}
	if connect.IsWireError(err) {
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// As text: a *connect.Error in the chain would be taken for the answer.
	err = errors.New(err.Error())
	if !e.changes {
		return rpcerr.Unreachable(t.Workspace.GetRunner()).Because(err)
	}
	out := rpcerr.OutcomeUnknown("the link to runner %q broke during the call", t.Workspace.GetRunner()).Because(err)
	out.Remedy, out.Retryable = e.remedy, e.safe
	return out
}

func msgOf[T any](res *connect.Response[T]) *T {
	if res == nil {
		return nil
	}
	return res.Msg
}

package mcp

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// cancelTime bounds the calls that pass a cancellation on.
const cancelTime = 15 * time.Second

type cancelledKey struct{}

// passOn ends what a start with the key began, when the client cancelled that
// call: it has no answer that would name the execution. Else it does nothing.
func passOn(ctx context.Context, c Executions, key string) {
	if !errors.Is(context.Cause(ctx), context.Canceled) {
		return // not cancelled, or the connection ended
	}
	if cancelled, _ := ctx.Value(cancelledKey{}).(func() bool); cancelled == nil || !cancelled() {
		return
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTime)
	defer stop()
	res, err := c.ListExecutions(ctx, connect.NewRequest(&skerryv1.ListExecutionsRequest{Limit: listedExecutions, AllowPartial: true}))
	if err != nil {
		return // it goes on, as after every lost answer
	}
	for _, e := range res.Msg.GetExecutions() {
		if e.GetIdempotencyKey() == key && !skerryv1.Terminal(e.GetState()) {
			_, _ = c.CancelExecution(ctx, connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.GetId(), Reason: "the client cancelled the call that started it"}))
			return
		}
	}
}

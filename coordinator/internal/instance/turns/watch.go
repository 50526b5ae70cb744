package turns

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/instance/startqueue"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxWaited limits the age that a client or another coordinator can claim.
const maxWaited = 365 * 24 * time.Hour

func checkWatch(req *skerryv1.AwaitTurnsRequest) error {
	switch {
	case len(req.GetTickets()) > startqueue.MaxTickets:
		return problem.Limit("tickets", fmt.Sprintf("%d tickets", startqueue.MaxTickets), "name the oldest")
	case slices.Contains(req.GetTickets(), 0):
		return problem.Invalid("tickets", "give the start an idempotency key, and use the ticket of its error", "0 is no ticket")
	case len(req.GetWaitedMs()) != len(req.GetTickets()):
		return problem.Invalid("waitedMs", "give one for each ticket", "has %d values for %d tickets", len(req.GetWaitedMs()), len(req.GetTickets()))
	case req.GetWaitMs() > input.MaxWaitMS:
		return problem.Limit("waitMs", "30000 milliseconds", "repeat the call")
	}
	return nil
}

// AwaitTurns implements StartQueueServiceHandler.
func (t *Turns) AwaitTurns(ctx context.Context, req *connect.Request[skerryv1.AwaitTurnsRequest]) (*connect.Response[skerryv1.AwaitTurnsResponse], error) {
	if err := checkWatch(req.Msg); err != nil {
		return nil, err
	}
	agent, own, wake := auth.Caller(ctx).Subject, t.tenure.Load(), make(chan struct{}, 1)
	start, watch, res := startOf(t.store.Read(), agent, 0), &startqueue.Watch{Owner: wake}, &skerryv1.AwaitTurnsResponse{}
	own.step(func(q *startqueue.Queue) {
		now := time.Now()
		for i, id := range req.Msg.GetTickets() {
			waited := time.Duration(min(req.Msg.GetWaitedMs()[i], uint64(maxWaited.Milliseconds()))) * time.Millisecond
			start.ID = id
			q.Attend(watch, start, now.Add(-waited))
		}
	})
	defer own.step(func(q *startqueue.Queue) { q.EndWatch(watch, ctx.Err() != nil) })
	timer := time.NewTimer(time.Duration(*cmp.Or(req.Msg.WaitMs, new(uint32(input.MaxWaitMS)))) * time.Millisecond)
	defer timer.Stop()
	for waits := true; waits; {
		own.step(func(*startqueue.Queue) { res.Due = watch.Due() })
		if len(res.Due) > 0 {
			break
		}
		select {
		case <-wake:
		case <-timer.C:
			waits = false
		case <-own.ended:
			waits = false
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
	return connect.NewResponse(res), nil
}

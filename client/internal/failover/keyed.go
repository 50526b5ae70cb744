package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const electionWait = 20 * time.Second

// keyedCall marks the context of a call that RepeatStarts can send again.
type keyedCall struct{}

// RepeatStarts gives each call that starts a command or instances an idempotency
// key, and sends it again if its endpoint fails. It takes effect at most once.
func RepeatStarts(endpoints int) connect.UnaryInterceptorFunc {
	return func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			if endpoints < 2 {
				return next(ctx, req)
			}
			req, key, firstUse := copyStart(req)
			if key == nil {
				return next(ctx, req)
			}
			if *key == "" {
				*key, *firstUse = "cli-"+rand.Text(), true
			}
			ctx = context.WithValue(ctx, keyedCall{}, true)
			res, err := next(ctx, req)
			if !errors.Is(err, errLost) && problem.Of(err).GetReason() != problem.OutcomeUnknown || ctx.Err() != nil {
				return res, err
			}
			*firstUse = false
			if res, err = untilElected(ctx, func() (connect.AnyResponse, error) { return next(ctx, req) }); err != nil {
				return nil, problem.Connect(problem.New(connect.CodeUnknown, problem.OutcomeUnknown,
					fmt.Sprintf("repeat the call with the idempotency key %s; it runs at most once", *key),
					"the response was lost, and a retry failed: %v", err).Retry())
			}
			return res, nil
		}
	}
}

// copyStart copies a request that starts something, and returns the copy's key fields.
// A key left in the caller's request would suppress its next command.
func copyStart(req connect.AnyRequest) (_ connect.AnyRequest, key *string, firstUse *bool) {
	switch r := req.(type) {
	case *connect.Request[skerryv1.RunShellRequest]:
		own := *r
		own.Msg = &skerryv1.RunShellRequest{Options: &skerryv1.RunOptions{}}
		proto.Merge(own.Msg, r.Msg)
		return &own, &own.Msg.Options.IdempotencyKey, &own.Msg.Options.FirstUse
	case *connect.Request[skerryv1.RunCommandRequest]:
		own := *r
		own.Msg = &skerryv1.RunCommandRequest{Options: &skerryv1.RunOptions{}}
		proto.Merge(own.Msg, r.Msg)
		return &own, &own.Msg.Options.IdempotencyKey, &own.Msg.Options.FirstUse
	case *connect.Request[skerryv1.StartInstanceRequest]:
		own := *r
		own.Msg = &skerryv1.StartInstanceRequest{}
		proto.Merge(own.Msg, r.Msg)
		return &own, &own.Msg.IdempotencyKey, &own.Msg.FirstUse
	case *connect.Request[skerryv1.ForkInstanceRequest]:
		own := *r
		own.Msg = &skerryv1.ForkInstanceRequest{}
		proto.Merge(own.Msg, r.Msg)
		return &own, &own.Msg.IdempotencyKey, &own.Msg.FirstUse
	}
	return req, nil, nil
}

// untilElected retries for up to electionWait. If the failed endpoint was the
// leader, the others need an election, and the runners need to reconnect.
func untilElected(ctx context.Context, call func() (connect.AnyResponse, error)) (connect.AnyResponse, error) {
	for deadline := time.Now().Add(electionWait); ; {
		res, err := call()
		transient := errors.Is(err, errLost) || problem.Of(err) != nil && apiretry.Repeatable(err)
		if !transient || time.Now().After(deadline) {
			return res, err
		}
		if !pause.For(ctx, probeInterval/2) {
			return nil, ctx.Err()
		}
	}
}

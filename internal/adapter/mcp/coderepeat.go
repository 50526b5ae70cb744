package mcp

import (
	"context"
	"iter"

	"skerry.internal/internal/adapter/kernels"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// sameCall returns the execution that has the idempotency key of req, if it runs the same code. Otherwise it returns refusal.
// A runner compares whole requests, which include the kernels' program, and the bytes of that program differ between releases.
func sameCall(ctx context.Context, c Executions, req *skerryv1.RunCommandRequest, refusal error) (*skerryv1.Execution, error) {
	for e, err := range executionsAfter(ctx, c, "") {
		if err != nil {
			return nil, err
		}
		if e.GetIdempotencyKey() != req.GetOptions().GetIdempotencyKey() {
			continue
		}
		if e, err = look(ctx, c)(e, 0); err != nil {
			return nil, err
		}
		if kernels.IsCall(e.GetCommand(), req) {
			return look(ctx, c)(e, req.GetOptions().GetWaitMs())
		}
	}
	return nil, refusal
}

// secondKey returns the idempotency key with which a call runs again after its first execution has found no server.
// No caller can have chosen that key earlier, because it has that execution's ID. used is set if the second one exists.
func secondKey(ctx context.Context, c Executions, first *skerryv1.Execution) (key string, used bool, err error) {
	const releasedLength = 126
	key = "kernels-after-" + first.GetId()
	released := first.GetIdempotencyKey()
	released = released[:min(len(released), releasedLength)] + ".2" // up to 0.7
	hasReleased := false
	for e, err := range executionsAfter(ctx, c, first.GetId()) {
		if err != nil || e.GetIdempotencyKey() == key {
			return key, err == nil, err
		}
		hasReleased = hasReleased || e.GetIdempotencyKey() == released
	}
	if hasReleased {
		return released, true, nil
	}
	return key, false, nil
}

// executionsAfter yields the caller's executions that are newer than one, or all for "", from the newest.
func executionsAfter(ctx context.Context, c Executions, id string) iter.Seq2[*skerryv1.Execution, error] {
	return func(yield func(*skerryv1.Execution, error) bool) {
		list := &skerryv1.ListExecutionsRequest{Limit: listedExecutions, AllowPartial: true}
		for {
			page, err := invoke(ctx, c.ListExecutions, list)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, e := range page.GetExecutions() {
				if e.GetId() <= id || !yield(e, nil) {
					return
				}
			}
			if page.GetNextPageToken() == "" {
				return
			}
			list.PageToken = page.GetNextPageToken()
		}
	}
}

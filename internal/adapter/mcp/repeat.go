package mcp

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startedCall is the record of a call whose execution has not been reported to a client.
type startedCall struct {
	Key     string
	Started time.Time

	repeated bool
}

type startedKey struct{}

// setKey gives an execution the idempotency key of the call that it repeats, or a new one.
func setKey(ctx context.Context, o *skerryv1.RunOptions) *skerryv1.RunOptions {
	call, ok := ctx.Value(startedKey{}).(startedCall)
	if !ok {
		call.Key = keyOrNew(ctx, "")
	}
	o.IdempotencyKey, o.FirstUse = call.Key, !call.repeated
	return o
}

// repeatable wraps a tool that waits for one execution and has no parameter for an idempotency
// key. The same call after an interruption waits for that execution. The handler must use setKey.
func repeatable(h handler) handler {
	run := h.run
	h.run = func(ctx context.Context, c Clients, raw json.RawMessage) (*result, error) {
		if ctx.Value(keyPrefixKey{}) != nil { // a subagent has no timeout, and its commands end with its task
			return run(ctx, c, raw)
		}
		tool, _ := ctx.Value(toolNameKey{}).(string)
		record := callRecord{c, fmt.Sprintf("%x", sha256.Sum256(append([]byte(tool+placeOf(ctx)), toolspec.Canonical(raw)...)))}
		call, err := record.load(ctx)
		if err != nil {
			return nil, err
		}
		ctx, done := untilCancelled(ctx)
		defer done()
		stored := make(chan struct{})
		store := time.AfterFunc(toolspec.RepeatAfter, func() {
			defer close(stored)
			record.store(ctx, &call)
		})
		r, err := run(context.WithValue(ctx, startedKey{}, call), c, raw)
		exists := !store.Stop()
		if exists {
			<-stored
		}
		switch p := problem.Of(err); {
		case ctx.Err() != nil:
			if !exists && !call.repeated {
				record.store(ctx, &call)
			}
			return nil, context.Cause(ctx)
		case (exists || call.repeated) && !p.GetRetryable() && p.GetReason() != problem.OutcomeUnknown:
			record.store(ctx, nil)
		}
		if err == nil && call.repeated {
			r.notes = append(r.notes, toolspec.RepeatNote(call.Started))
		}
		return r, err
	}
	return h
}

// callRecord stores the startedCall for one tool and its arguments.
type callRecord struct {
	clients Clients
	name    string
}

const callKind = "call"

// load returns the call that this one repeats, or a new one.
func (r callRecord) load(ctx context.Context) (call startedCall, _ error) {
	res, err := invoke(ctx, r.clients.toolService().ListRecords, &skerryv1.ListRecordsRequest{Kind: callKind, Name: r.name})
	if call.repeated = len(res.GetRecords()) > 0 && json.Unmarshal(res.Records[0].Value, &call) == nil; !call.repeated {
		call = startedCall{Key: keyOrNew(ctx, ""), Started: time.Now()}
	}
	return call, err
}

// store deletes the record if call is nil. If it fails, the same call starts a new execution.
func (r callRecord) store(ctx context.Context, call *startedCall) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTime)
	defer stop()
	req := &skerryv1.PutRecordRequest{Kind: callKind, Name: r.name, ExpiresS: uint32(toolspec.RepeatWithin.Seconds())}
	if call != nil {
		req.Value, _ = json.Marshal(call) // a string and a time
	}
	_, _ = invoke(ctx, r.clients.toolService().PutRecord, req)
}

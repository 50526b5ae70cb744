package execution

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// Hold is Submit on a storage runner: the execution is durable and queued, and the
// coordinator finds a pilot for it. identity is the request as Submit takes it.
func (e *Engine) Hold(ctx context.Context, record *skerryv1.Execution, req *skerryv1.HoldExecutionRequest, identity proto.Message) (id string, known bool, err error) {
	hash, err := requestHash(identity)
	if err != nil {
		return "", false, err
	}
	request, err := proto.Marshal(req.GetRequest())
	if err != nil {
		return "", false, err
	}
	record.Id, record.State = e.NewID(ids.Execution), skerryv1.StateQueued
	record.Times = &skerryv1.Times{Accepted: timestamppb.New(e.cfg.Now())}
	req.Held.Id = record.Id
	first, err := e.journal.Hold(context.WithoutCancel(ctx), journal.Accepted{Record: record, KeyHash: hash, Launch: request}, req.Held)
	switch {
	case errors.Is(err, journal.ErrHeldFull):
		limit := fmt.Sprintf("%d unfinished commands on pilots per agent, and %d or %d GiB per storage runner", journal.MaxHeldPerAgent, journal.MaxHeld, journal.MaxHeldBytes>>30)
		return "", false, problem.Limit("", limit, "wait for some of them, or cancel them").Retry()
	case err != nil || first != "":
		return first, true, keyError(err)
	}
	return record.Id, false, nil
}

// EndHeld gives a held execution a verdict. It does nothing if the execution has ended.
func (e *Engine) EndHeld(ctx context.Context, id, state string, verdict *skerryv1.Verdict) error {
	r, err := e.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) || err == nil && skerryv1.Terminal(r.State) {
		return nil
	}
	if err != nil {
		return err
	}
	r.State, r.Verdict, r.Stdout, r.Stderr = state, verdict, &skerryv1.Output{}, &skerryv1.Output{}
	r.Times.Ended = timestamppb.New(e.cfg.Now())
	return e.journal.Import(ctx, r)
}

// CutOff cancels all executions at the end of a pilot's allocation, and refuses new ones.
func (e *Engine) CutOff(why *skerryv1.PoolProblem) {
	e.mu.Lock()
	e.cutOff = why
	e.mu.Unlock()
	e.CancelAll(cutOffReason)
}

const cutOffReason = "the pilot's allocation ended"

// markCutOff blames the allocation for an end that nothing else explains. The
// scheduler may signal a command before the daemon has cancelled it.
func (e *Engine) markCutOff(x *live, v *skerryv1.Verdict) {
	e.mu.Lock()
	why := e.cutOff
	e.mu.Unlock()
	reason, _ := x.cancelReason()
	killed := v.Kind == skerryv1.VerdictSignaled || v.Kind == skerryv1.VerdictLost
	if why != nil && (killed || v.Kind == skerryv1.VerdictCancelled && (reason == cutOffReason || reason == "")) {
		v.Reason, v.PilotEnd = problem.AllocationEnded, why.GetReason()
		// Text clients show only the detail.
		rest := strings.TrimPrefix(strings.TrimPrefix(v.Detail, cutOffReason), "; ")
		v.Detail = strings.TrimSuffix(cutOffReason+" ("+v.PilotEnd+"); "+rest, "; ")
	}
}

package execution

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/journal"
)

// HeldRecords keeps the executions that wait in the leader's queue, and copies finished ones between runners.
type HeldRecords struct {
	journal *journal.Journal
	live    *live.Set
	logs    *Logs
	ids     *live.IDSource
	now     func() time.Time
}

// Hold is Submit without a start: the execution is durable and queued, and the
// coordinator finds a runner for it. identity is the request as Submit takes it.
func (h *HeldRecords) Hold(ctx context.Context, record *skerryv1.Execution, req *skerryv1.HoldExecutionRequest, identity proto.Message) (id string, known bool, err error) {
	hash, err := requestHash(identity)
	if err != nil {
		return "", false, err
	}
	request, err := proto.Marshal(req.GetRequest())
	if err != nil {
		return "", false, err
	}
	record.Id, record.State = h.ids.Next(ids.Execution), skerryv1.StateQueued
	record.Times = &skerryv1.Times{Accepted: timestamppb.New(h.now())}
	req.Held.Id = record.Id
	first, err := h.journal.Hold(context.WithoutCancel(ctx), journal.Accepted{Record: record, KeyHash: hash, Launch: request}, req.Held)
	switch {
	case errors.Is(err, journal.ErrHeldFull):
		limit := fmt.Sprintf("%d commands per agent that wait in the cluster's queue or run on other runners, and %d or %d GiB per runner", journal.MaxHeldPerAgent, journal.MaxHeld, journal.MaxHeldBytes>>30)
		return "", false, problem.Limit("", limit, "wait for some of them, or cancel them").Retry()
	case err != nil || first != "":
		return first, true, keyError(err)
	}
	return record.Id, false, nil
}

// End gives a held execution a verdict. It does nothing if the execution has ended.
func (h *HeldRecords) End(ctx context.Context, id, state string, verdict *skerryv1.Verdict) error {
	r, err := h.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) || err == nil && skerryv1.Terminal(r.State) {
		return nil
	}
	if err != nil {
		return err
	}
	held, err := h.journal.HeldEntry(ctx, id)
	if err != nil && !errors.Is(err, journal.ErrNotFound) {
		return err
	}
	visited := held.GetPilot() != "" && held.Defaults != nil // a pool's request has no defaults
	if visited && state == skerryv1.StateUnknown {
		r.Runner = held.GetPilot()
	}
	r.State, r.Verdict, r.Stdout, r.Stderr = state, verdict, &skerryv1.Output{}, &skerryv1.Output{}
	r.Times.Ended = timestamppb.New(h.now())
	return h.journal.Import(ctx, r)
}

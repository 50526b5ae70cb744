package replication

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// obstacle returns why a restore is not worth an attempt now, or nil.
func (r *Restorer) obstacle(ws *raftlogv1.Workspace) *problem.Error {
	source := ws.GetRestore().GetRunner()
	if b := routing.HandoverBranch(r.Store.Read(), ws); b != nil {
		source = b.GetRunner()
	}
	switch d := r.Replicator.sourceDamage(ws); {
	case r.Links.Get(ws.GetRunner()) == nil:
		return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "start that runner, or "+elsewhere(ws), "runner %q is not connected", ws.GetRunner())
	case !r.Router.Restorable(ws):
		return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable,
			"start that runner; if it is gone for good, an admin can give up its copy with: skerry runner remove --force "+source, "runner %q, which has the copy, is not connected", source)
	case d != nil && (!d.Final() || r.Replicator.lossOf(ws) == nil):
		return damagedSource(problem.StoreFailed, ws.GetId(), "", d)
	}
	return nil
}

func elsewhere(ws *raftlogv1.Workspace) string {
	return "an admin can choose another runner with: skerry workspace reassign " + ws.GetId() + " --to RUNNER"
}

// stepError names the runner at which a step of a restore failed.
type stepError struct {
	runner string
	err    error
}

// Error implements error.
func (e *stepError) Error() string { return fmt.Sprintf("runner %q: %v", e.runner, e.err) }

// Unwrap returns the runner's error.
func (e *stepError) Unwrap() error { return e.err }

// cause describes an error for callers: without its remedy, and without what only logs may show.
func cause(err error) string {
	var typed *problem.Error
	if errors.As(err, &typed) {
		return typed.Message
	}
	var wire *connect.Error
	if p := problem.Of(err); p != nil && errors.As(err, &wire) {
		return strings.TrimSuffix(wire.Message(), "; "+p.GetRemedy())
	}
	return "the connection broke or timed out"
}

// failedAttempt describes the failure of a restore.
func failedAttempt(ws *raftlogv1.Workspace, err error) *problem.Error {
	e := &problem.Error{Message: "the last attempt failed: " + cause(err), Remedy: "it is repeated automatically; the daemons' logs have the details"}
	var step *stepError
	if errors.As(err, &step) {
		e.Message = fmt.Sprintf("the last attempt failed on runner %q: %s", step.runner, cause(err))
	}
	if p := problem.Of(err); p.GetReason() == problem.LimitExceeded {
		e = e.WithRemedyOf(p)
		e.Remedy += "; the restore then continues automatically"
	}
	if step == nil || step.runner == ws.GetRunner() {
		e.Remedy += "; or " + elsewhere(ws)
	}
	return e
}

func waitDetail(why *problem.Error) string {
	return routing.RestoreDetail(input.Clip(why.Message, input.MaxDetail/2), input.Clip(why.Remedy, input.MaxDetail/2))
}

// recordWait puts why a restore waits into the workspace's record, unless it is there.
func (r *Restorer) recordWait(ctx context.Context, ws *raftlogv1.Workspace, why *problem.Error) error {
	unlock, err := r.restoring.Lock(ctx, ws.GetId()) // a restore that has ended must not get it
	if err != nil {
		return err
	}
	defer unlock()
	now := r.Store.Read().Workspace(ws.GetId())
	detail := waitDetail(why)
	if now.GetRestore() == nil || now.GetEpoch() != ws.GetEpoch() || now.GetHead().GetDetail() == detail {
		return nil
	}
	head := proto.CloneOf(now.GetHead())
	head.Detail = detail
	_, err = r.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateHeads{UpdateHeads: &raftlogv1.UpdateHeads{Runner: now.GetRunner(), Heads: []*raftlogv1.Head{head}}}})
	return err
}

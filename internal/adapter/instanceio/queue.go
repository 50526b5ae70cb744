package instanceio

import (
	"context"
	"errors"
	"net"
	"time"

	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// LacksCapacity reports whether a start was refused until a runner has capacity, or a pool has a pilot.
func LacksCapacity(err error) bool {
	p := problem.Of(err)
	return p.GetRetryable() && (p.Reason == problem.LimitExceeded || p.Reason == problem.WaitingForPilot)
}

// StartedNothing reports whether it is certain that a call of StartInstance has left no instance. A key that
// was new is then still new, so that the next call need not wait for unreachable runners that may know it.
func StartedNothing(err error) bool {
	switch problem.Of(err).GetReason() {
	case problem.NoRunner, problem.RunnerUnreachable, problem.RunnerDraining, problem.RunnerCordoned, problem.NotLeader:
		return true
	case "":
		op, ok := errors.AsType[*net.OpError](err)
		return ok && op.Op == "dial"
	}
	return LacksCapacity(err)
}

// FaultOfStart takes the last error of a start that was given up. It returns nil if that is the request's own.
func FaultOfStart(err error) *Fault {
	switch reason := problem.Of(err).GetReason(); {
	case LacksCapacity(err), reason == problem.RunnerDraining, reason == problem.RunnerCordoned, reason == problem.NoRunner && apiretry.Temporary(err):
		return &Fault{ending.NoCapacity, "the start was given up: " + err.Error()}
	case reason == problem.AllocationEnded:
		return &Fault{ending.PilotEnded, err.Error()}
	case reason == problem.PilotLost:
		return &Fault{ending.FilesLost, err.Error()}
	case reason == problem.UpstreamFailed && problem.Of(err).GetRetryable():
		return &Fault{ending.ImageUnavailable, err.Error()}
	case reason == problem.StoreFailed:
		return &Fault{ending.HostDisk, err.Error()}
	case IsOutage(err):
		return &Fault{ending.Unreachable, "the start was given up: " + err.Error()}
	}
	return nil
}

// Queue repeats starts while the cluster lacks capacity or is unreachable. The coordinator keeps their order.
type Queue struct {
	API skerryv1connect.StartQueueServiceClient
	// Refresh, unless it is 0, repeats a start at least this often, for a current reason.
	Refresh time.Duration

	turns turns
}

// Do passes each reason to waiting. When ctx ends, it returns the last reason. It does not interrupt an attempt,
// whose outcome would then be unknown. A start's age counts from this call, so Do must also make the first attempt.
func (q *Queue) Do(ctx context.Context, waiting func(error), attempt func() error) error {
	var failed failures
	var refusal error
	defer WaitOf(ctx).End()
	for since := time.Now(); ; {
		err := attempt()
		if LacksCapacity(err) {
			failed, refusal = failures{}, err
			PatienceOf(ctx).Note(nil)
			WaitOf(ctx).Refused(err)
		} else if !failed.retry(ctx, err) {
			return err
		}
		waiting(err)
		for refusal != nil { // also after an outage, so that a new leader learns the order first
			outage := q.await(ctx, since, refusal)
			if outage == nil || !failed.retry(ctx, outage) { // the start itself decides whether to give up
				break
			}
			err = outage
			waiting(err)
		}
		if refusal != nil && ctx.Err() != nil {
			return err
		}
	}
}

func (q *Queue) await(ctx context.Context, since time.Time, refusal error) (outage error) {
	if q.Refresh > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, q.Refresh)
		defer cancel()
	}
	return q.turns.await(ctx, q.API, since, refusal)
}

// LabelLeaseNPU is a container's label or a sandbox's metadata that replaces its listener's InstanceSpec.lease_npu.
const LabelLeaseNPU = "skerry.lease_npu"

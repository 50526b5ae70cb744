package execution

import (
	"cmp"
	"context"
	"time"

	"skerry.internal/internal/base/retry"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/workspace"
)

// finish records the end, and only then lets waiters and the next writer continue.
// What the execution left in its workspace is already committed (I1).
func (e *Engine) finish(x *live.Execution, end finished, committed workspace.Committed) {
	record := e.finalRecord(x, end, committed)
	if !e.record(record) {
		return
	}
	e.metrics.ended(record) // a waiter may read them immediately
	e.step("recorded")
	e.live.Remove(x.ID)
	if x.Workspace != nil {
		x.Workspace.Announce() // the commit was reported while this one was still counted
	}
	x.Plan.Starter.Recorded(e.ctx)
	x.Plan.Gate.Close()
	close(x.Done)
	e.trace(x, record, end.launching)
	e.forgetInputs(x)
	e.step("forgotten")
	e.log.Info("execution ended", "execution", x.ID, "agent", x.Agent, "state", record.State, "verdict", record.Verdict.Kind, "detail", end.Detail)
}

func (e *Engine) finalRecord(x *live.Execution, end finished, committed workspace.Committed) *skerryv1.Execution {
	stdout, stderr := e.Logs.output(x.ID)
	result := &skerryv1.Execution{}
	result.State, result.Verdict = live.Outcome(end.Exit)
	if e.markCutOff(x, result.Verdict) {
		result.State = skerryv1.StateCancelled
	}
	x.Plan.Group.Conclude(result)
	e.Instances.attribute(e.ctx, x, result)
	result.Verdict.Hint = x.Plan.Hint(e.ctx, live.Ending{Verdict: result.Verdict, Cause: end.Cause, Stdout: stdout.GetText(), Stderr: stderr.GetText()})
	x.Update(func(r *skerryv1.Execution) {
		r.State, r.Verdict, r.Ranks = result.State, result.Verdict, result.Ranks
		r.Stdout, r.Stderr = stdout, stderr
		r.Snapshot, r.Changes = committed.Snapshot, committed.Changes
		r.Usage = live.Usage(end.Exit)
		r.InputAccepted, r.Pid = end.InputBytes, cmp.Or(r.Pid, end.PID)
		r.Problem = ""
		live.SetTimes(r.Times, end.Exit, e.cfg.Now())
	})
	return x.Record()
}

// record retries: an execution must not be terminal before that is durable.
func (e *Engine) record(r *skerryv1.Execution) bool {
	delays := retry.Backoff{First: 100 * time.Millisecond, Max: 2 * time.Second}
	for failures := 1; ; failures++ {
		err := e.journal.Finish(context.WithoutCancel(e.ctx), r)
		if err == nil {
			return true
		}
		e.log.Error("end of execution not recorded", "execution", r.Id, "err", err)
		select {
		case <-e.ctx.Done():
			return false
		case <-time.After(delays.Delay(failures)):
		}
	}
}

package execution

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
)

// Cancel asks for the end of an execution; Await tells when it has come.
// Cancelling one that has ended does nothing.
func (e *Engine) Cancel(ctx context.Context, agent, id, reason string) error {
	if _, err := e.Queries.Get(ctx, agent, id); err != nil {
		return err
	}
	x := e.live.Find(id)
	if x == nil {
		return nil
	}
	if err := x.Process.TryStop(ctx, supervised.Stop{Reason: reason}); err != nil {
		return fmt.Errorf("cancel %s: %w", id, err)
	}
	return nil
}

// CancelWorkspace asks for the end of all that runs or waits in a workspace.
func (e *Engine) CancelWorkspace(ctx context.Context, workspace, reason string) error {
	var errs []error
	e.Instances.stopWhere(func(_, mounted string) bool { return mounted == workspace }, ending.Fenced, reason)
	for _, x := range e.live.All() {
		if x.WorkspaceID() == workspace {
			x.Process.Blame(ending.Fenced)
			errs = append(errs, e.Cancel(ctx, x.Agent, x.ID, reason))
		}
	}
	return errors.Join(errs...)
}

// CancelAll asks for the end of all that has not ended, for a drain.
func (e *Engine) CancelAll(reason string) (told int) {
	return e.cancelAll(ending.Drain, reason)
}

// CancelAgents cancels the executions of agents, and counts those that had not been cancelled.
func (e *Engine) CancelAgents(agents []string, queuedOnly bool, reason string) (cancelled int) {
	if !queuedOnly {
		cancelled = e.Instances.StopEach(func(agent, _ string) bool { return slices.Contains(agents, agent) }, reason)
	}
	return cancelled + live.StopEach(e.ctx, slices.DeleteFunc(e.live.All(), func(x *live.Execution) bool {
		return !slices.Contains(agents, x.Agent) || queuedOnly && x.State() != skerryv1.StateQueued
	}), supervised.Stop{Reason: reason})
}

func (e *Engine) cancelAll(cause, reason string) (cancelled int) {
	cancelled = live.StopEach(e.ctx, e.live.All(), supervised.Stop{Reason: reason, Cause: exitcause.Cause(cause)})
	return cancelled + e.Instances.stopWhere(func(string, string) bool { return true }, cause, reason)
}

// CutOff cancels all executions at the end of a pilot's allocation, and refuses new ones.
func (e *Engine) CutOff(why *skerryv1.PoolProblem) {
	e.live.CutOff(why)
	e.cancelAll(ending.PilotEnded, cutOffReason)
}

const cutOffReason = live.CutOffReason

// signalSkew is how long after a command the daemon may get the scheduler's SIGTERM.
const signalSkew = 2 * time.Second

// markCutOff turns an end that the allocation caused into a cancellation, and reports
// whether it did. A scheduler may signal all processes of the job, in any order. That
// ends the supervisor or the command before the daemon can cancel it.
func (e *Engine) markCutOff(x *live.Execution, v *skerryv1.Verdict) bool {
	terminated := v.Kind == skerryv1.VerdictLost || v.Kind == skerryv1.VerdictExited && v.GetExitCode() == 128+int32(syscall.SIGTERM) ||
		v.Kind == skerryv1.VerdictSignaled && (v.Signal == "SIGTERM" || v.Signal == "SIGKILL")
	unrequested := terminated || v.Kind == skerryv1.VerdictExited || v.Kind == skerryv1.VerdictStartFailed
	switch {
	case unrequested && e.live.EndedBySignal(e.ctx):
		terminated = true
	case terminated && e.cfg.Pilot:
		awaitCutOff(e.live, x)
	}
	why := e.live.CutBy()
	stop, _ := x.Process.StopRequest()
	cancelled := v.Kind == skerryv1.VerdictCancelled && (stop.Reason == cutOffReason || stop.Reason == "")
	if why == nil || !terminated && !cancelled && v.Kind != skerryv1.VerdictSignaled {
		return false
	}
	if v.Kind == skerryv1.VerdictLost {
		v.Detail = "the command was killed with its supervisor"
	}
	v.Kind, v.ExitCode, v.Reason, v.PilotEnd = skerryv1.VerdictCancelled, nil, problem.AllocationEnded, why.GetReason()
	v.Owner, v.Cause = ending.Cluster, ending.PilotEnded
	// Text clients show only the detail.
	rest := strings.TrimPrefix(strings.TrimPrefix(v.Detail, cutOffReason), "; ")
	v.Detail = strings.TrimSuffix(cutOffReason+" ("+v.PilotEnd+"); "+rest, "; ")
	return true
}

func awaitCutOff(all *live.Set, x *live.Execution) {
	cancelled := x.Process.Stopping()
	if x.Plan.StoppedByPeers { // the signal may have ended a peer first
		cancelled = nil
	}
	select {
	case <-all.Cut():
	case <-cancelled:
	case <-time.After(signalSkew):
	}
}

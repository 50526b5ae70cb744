package execution

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/exitcause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// run takes an execution from its place in the queue to its end. found is its
// supervisor when it was started before. It returns early, leaving the
// execution to a later Recover, only when the engine closes.
func (e *Engine) run(x *live, found *supervisor.Handle) {
	defer x.ticket.Release()
	e.Gangs.enter(x)
	switch e.turn(x, found != nil) {
	case turnCancelled:
		if x.launch.acquires() {
			e.launcher.Release(x.record.Id)
		}
		if exit := cancelledBeforeStart(x); e.Gangs.leave(x, exit) {
			e.finish(x, exit, x.unchanged())
		}
	case turnHeld:
		defer x.free()
		writes(x.w, x.record.Id)
		e.cfg.step("turn")
		stop := e.checkpoints(x)
		exit, ok := e.supervise(x, found)
		stop()
		if !ok {
			return
		}
		if exit.Kind == supervisor.KindStartFailed && exit.Code == nil && x.launch.Instance == nil && e.cfg.LaunchFailed != nil {
			e.cfg.LaunchFailed()
		}
		e.cfg.step("ended")
		e.launcher.Release(x.record.Id)
		e.cfg.step("released")
		if e.Gangs.leave(x, exit) {
			e.complete(x, exit, x.free)
		}
	case turnClosed:
	}
}

type turn int

const (
	turnHeld      turn = iota // it holds the workspace and a slot
	turnCancelled             // cancelled before; it holds nothing
	turnClosed                // the engine closes; it holds nothing
)

// turn waits for the workspace, then for the image and devices that the execution needs, and
// then for a slot: what waits keeps nothing that others could use. What was
// started before cannot be cancelled by not starting it.
func (e *Engine) turn(x *live, started bool) turn {
	cancelled := x.cancelled
	if started {
		cancelled = nil
	}
	select {
	case <-x.ticket.Admitted():
	case <-cancelled:
		return turnCancelled
	case <-e.ctx.Done():
		return turnClosed
	}
	if !started && x.fenced() { // accepted just before the fence
		return turnCancelled
	}
	if x.rank != nil && !started {
		return e.Gangs.gather(x)
	}
	if x.launch.acquires() {
		e.acquire(e.ctx, x, started)
		if e.ctx.Err() != nil { // admit could still take a free slot
			return turnClosed
		}
	}
	if !started {
		x.free = e.slots.admit(x, e.ctx.Done())
	}
	switch {
	case x.free != nil:
		return turnHeld
	case e.ctx.Err() != nil:
		return turnClosed
	}
	return turnCancelled
}

// acquire gets the execution its devices, unless it is cancelled or ctx
// ends before. What was started before has them.
func (e *Engine) acquire(ctx context.Context, x *live, started bool) {
	defer x.update(func(r *skerryv1.Execution) { r.Devices = e.launcher.Held(r.Id) })
	if started {
		return
	}
	ctx, done := x.untilCancelled(ctx)
	defer done()
	err := e.launcher.Acquire(ctx, x.snapshot(), x.launch)
	if err != nil && ctx.Err() == nil {
		x.refused = err
	}
	e.cfg.step("devices held")
}

// overQuota is the verdict of a command that ended by itself and left its
// workspace over a quota. What it left is committed all the same, and commands
// may go on, or else nothing could be removed.
func overQuota(exit supervisor.Exit, c workspace.Committed) supervisor.Exit {
	if c.Over != nil && exit.Kind == supervisor.KindExited {
		exit.Kind, exit.Limit, exit.Detail = supervisor.KindQuotaExceeded, c.Over.Limit, c.Over.Detail()
	}
	return exit
}

func cancelledBeforeStart(x *live) supervisor.Exit {
	reason, _ := x.cancelReason()
	if reason == "" && x.fenced() {
		reason = "fenced: the workspace was assigned to another runner"
	}
	detail := "cancelled before it started"
	if reason != "" {
		detail += ": " + reason
	}
	return x.withCause(supervisor.Exit{Kind: supervisor.KindCancelled, Detail: detail})
}

// supervise starts the supervisor, unless it was found, and waits for the
// verdict. ok is false when the engine closes first.
func (e *Engine) supervise(x *live, h *supervisor.Handle) (exit supervisor.Exit, ok bool) {
	id, found := x.record.Id, h != nil
	if !found {
		if _, cancelled := x.cancelReason(); cancelled {
			return cancelledBeforeStart(x), true
		}
		began := time.Now()
		x.launching, x.oomKills = began, e.oom.read()
		var err error
		h, err = e.launch(x)
		if errors.Is(err, errInstanceStopped) {
			return supervisor.Exit{Kind: supervisor.KindStartFailed, Cause: exitcause.InstanceStopped, Detail: err.Error(), Ended: e.cfg.Now()}, true
		}
		if err != nil {
			e.log.Error("execution not started", "execution", id, "err", err)
			return supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: startProblem(err), Ended: e.cfg.Now()}, true
		}
		e.cfg.step("started")
		e.metrics.launch.Observe(time.Since(began).Seconds())
	}
	x.running(h, e.cfg.Now())
	if reason, cancelled := x.cancelReason(); cancelled {
		e.tell(x, h, reason)
	}
	if err := e.launcher.Begin(e.ctx, id, x.w, x.withInterpreter(e.ctx), h, found); err != nil {
		if e.ctx.Err() != nil {
			return exit, false
		}
		e.log.Error("sandbox not made", "execution", id, "err", err)
	}
	if h.Connects() {
		e.cfg.step("begun")
	}
	exit, err := h.Wait(e.ctx)
	if err != nil && e.ctx.Err() != nil {
		return exit, false
	}
	if errors.Is(err, supervisor.ErrNeverStarted) && x.launch.served() {
		return supervisor.Exit{Kind: supervisor.KindStartFailed, Cause: exitcause.InstanceStopped, Detail: errInstanceStopped.Error(), Ended: e.cfg.Now()}, true
	}
	if errors.Is(err, supervisor.ErrNeverStarted) {
		e.log.Error("execution not started", "execution", id, "err", err)
		return supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: "the supervisor could not start; the runner's log says why", Ended: e.cfg.Now()}, true
	}
	if err != nil {
		e.log.Error("execution lost", "execution", id, "err", err)
		exit = supervisor.Exit{Kind: supervisor.KindLost, Detail: "its supervisor ended without a verdict", Ended: e.cfg.Now()}
	}
	return x.withCause(exit), true
}

// startProblem is what an agent learns of a launch that failed.
func startProblem(err error) string {
	var refused *RefusedError
	if errors.As(err, &refused) {
		return refused.Detail
	}
	return "the runner could not start the supervisor"
}

func (e *Engine) launch(x *live) (*supervisor.Handle, error) {
	if x.refused != nil {
		return nil, x.refused
	}
	if why := crowding(e.ctx, e.workspaces, x); why != "" { // it may have been queued long ago
		return nil, &RefusedError{Detail: why}
	}
	id := x.record.Id
	spec, err := e.launcher.Spec(e.ctx, id, x.w, x.withInterpreter(e.ctx))
	if err != nil {
		return nil, fmt.Errorf("build sandbox: %w", err)
	}
	e.cfg.step("sandbox made")
	dir := e.Logs.dir(id)
	if len(x.launch.Stdin) > 0 {
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/"+stdinFile, x.launch.Stdin, 0o600)); err != nil {
			return nil, err
		}
		spec.Stdin = stdinFile
	}
	e.cfg.step("input written")
	spec.Input = x.launch.Input
	if x.launch.served() {
		return x.launch.startInInstance(e.ctx, dir, spec)
	}
	if l := x.launch; l.Build != nil || l.Job != nil || l.Devices != nil || l.Rank != nil {
		spec.Parts = nil // the next command needs other mounts
	}
	h, path, err := e.pool.Start(e.ctx, x.workspaceID(), dir, spec)
	if err == nil {
		x.spec = spec
		e.metrics.launches.WithLabelValues(string(path)).Inc()
	}
	return h, err
}

const stdinFile = "stdin"

func (e *Engine) tell(x *live, h *supervisor.Handle, reason string) {
	if err := h.Cancel(e.ctx, reason); err != nil {
		e.log.Warn("cancel not delivered", "execution", x.record.Id, "err", err)
	}
}

// finish records the end and only then lets waiters and the next writer go on:
// what the execution left in its workspace is committed already (I1).
func (e *Engine) finish(x *live, exit supervisor.Exit, committed workspace.Committed) {
	stdout, stderr := e.Logs.output(x.record.Id)
	state, verdict := outcome(e.oom.explain(exit, x.oomKills))
	if e.markCutOff(x, verdict) {
		state = skerryv1.StateCancelled
	}
	end := &skerryv1.Execution{State: state, Verdict: verdict}
	e.Gangs.conclude(x, end)
	end.Verdict.Hint = x.hint(e.ctx, end.Verdict, exit.Cause, stdout.GetText(), stderr.GetText(), e.live)
	record := x.update(func(r *skerryv1.Execution) {
		r.State, r.Verdict, r.Ranks = end.State, end.Verdict, end.Ranks
		r.Stdout, r.Stderr = stdout, stderr
		r.Snapshot, r.Changes = committed.Snapshot, committed.Changes
		r.Usage = usage(exit)
		r.InputAccepted, r.Pid = exit.InputBytes, cmp.Or(r.Pid, exit.PID)
		r.Problem = ""
		setTimes(r.Times, exit, e.cfg.Now())
	})
	if !e.record(x, record) {
		return
	}
	e.metrics.ended(record) // who waits for the end may count at once
	e.cfg.step("recorded")
	e.live.remove(record.Id)
	if x.rank != nil {
		e.Gangs.Announce()
	}
	if x.w != nil {
		x.w.Announce() // the commit was told while this one was still counted
	}
	if x.w != nil && !x.w.Fenced() {
		e.pool.Prepare(e.ctx, x.w.ID, x.spec)
	}
	x.ticket.Release()
	close(x.done)
	e.trace(x, record)
	e.forgetInputs(x)
	e.cfg.step("forgotten")
	e.log.Info("execution ended", "execution", record.Id, "agent", record.Agent, "state", record.State, "verdict", record.Verdict.Kind, "detail", exit.Detail)
}

// forgetInputs empties what was needed to start the command: it may hold
// secrets, and nothing reads it again. Emptying is cheaper than removing.
func (e *Engine) forgetInputs(x *live) {
	dir := e.Logs.dir(x.record.Id)
	check := func(name string, err error) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			e.log.Warn("input not removed", "execution", x.record.Id, "file", name, "err", err)
		}
	}
	check("spec.json", os.Truncate(dir+"/spec.json", 0))
	if len(x.launch.Stdin) > 0 {
		// The supervisor made this file read-only, so only root could truncate it.
		check(stdinFile, os.Remove(dir+"/"+stdinFile))
	}
}

// record retries: an execution must not be terminal before that is durable.
func (e *Engine) record(x *live, r *skerryv1.Execution) bool {
	for delay := 100 * time.Millisecond; ; delay = min(2*delay, 2*time.Second) {
		err := e.journal.Finish(context.WithoutCancel(e.ctx), r)
		if err == nil {
			return true
		}
		e.log.Error("end of execution not recorded", "execution", r.Id, "err", err)
		select {
		case <-e.ctx.Done():
			return false
		case <-time.After(delay):
		}
	}
}

func setTimes(t *skerryv1.Times, exit supervisor.Exit, now time.Time) {
	if !exit.Started.IsZero() {
		t.Started = timestamppb.New(exit.Started)
	}
	t.Ended = timestamppb.New(now)
	if !exit.Ended.IsZero() {
		t.Ended = timestamppb.New(exit.Ended)
	}
	t.Committed = timestamppb.New(now)
}

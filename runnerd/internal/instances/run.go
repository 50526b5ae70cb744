package instances

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/exitcause"
	"skerry.internal/internal/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// run is an instance's life from one start to the next stop.
type run struct {
	instance *Instance
	// started is closed when the instance runs or has ended, and done when it has ended.
	started, done chan struct{}
	markStarted   func()
	cancelStart   context.CancelFunc
	// Only the run's goroutine uses these. first says that the instance has never run.
	ticket  *workspace.Ticket
	first   bool
	counted measured

	// The Manager's lock guards these.
	handle supervisor.Instance // without a Handle until there is a supervisor
	// stop is the first request to stop, if any.
	stop *stopRequest
	// init is the host's pid of the sandbox's init, or 0. activity is its last Processes.Activity.
	init     int
	activity time.Duration
}

type stopRequest struct {
	// cause is the metric's label.
	cause, reason string
	kill          bool
}

func newRun(x *Instance, cancel context.CancelFunc) *run {
	r := &run{instance: x, started: make(chan struct{}), done: make(chan struct{}), cancelStart: cancel}
	r.markStarted = sync.OnceFunc(func() { close(r.started) })
	return r
}

// begin starts the instance in the background. The caller holds the Manager's lock.
func (x *Instance) begin(timeout time.Duration) {
	ctx, cancel := context.WithCancel(x.m.ctx)
	r := newRun(x, cancel)
	x.run, x.Launch.Timeout = r, timeout
	s := x.status
	s.State, s.Detail, s.Started, s.Stopped, s.Expires = skerryv1.InstanceStarting, "", nil, nil, nil
	x.m.spawn(func() {
		defer cancel()
		began := time.Now()
		if err := r.boot(ctx); err != nil {
			r.end(supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: x.startProblem(ctx, err)}, errors.Is(err, errFilesLost))
			return
		}
		if r.handle.AwaitStart(x.m.ctx) == nil {
			x.update(func() { x.status.State, x.status.Detail = skerryv1.InstanceRunning, "" })
			x.m.metrics.starts.Observe(time.Since(began).Seconds())
			r.markStarted()
		}
		r.watch()
	})
}

// boot records the instance before its supervisor can exist, so that a later daemon finds it.
func (r *run) boot(ctx context.Context) (err error) {
	x := r.instance
	prepare, first := x.create, true
	x.update(func() {
		if x.Created {
			prepare, first = x.reopen, false
		}
	})
	if err := cmp.Or(prepare(ctx), ctx.Err()); err != nil {
		return err
	}
	if err := r.enterWorkspace(ctx); err != nil {
		return err
	}
	var l execution.Launch
	x.update(func() {
		now := time.Now()
		l, x.status.Detail, x.status.Started, x.status.Expires = x.Launch, "", timestamppb.New(now), timestamppb.New(now.Add(x.Launch.Timeout))
	})
	l.Timeout += x.margin()
	spec, err := x.m.cfg.Launcher.Spec(ctx, x.id, x.workspace, l)
	if err == nil {
		// Later, root must be able to repair /etc/passwd.
		spec.Command.CheckUser, r.first = first && x.Status().Spec.User != "", first
		err = cmp.Or(os.RemoveAll(l.Instance.Dir), os.Mkdir(l.Instance.Dir, 0o700), x.save(ctx))
	}
	if err != nil {
		return err
	}
	h, err := x.m.cfg.Engine.Instances.StartSupervisor(ctx, l.Instance.Dir, spec)
	var stop *stopRequest
	if x.update(func() { r.handle, stop = h, r.stop }); stop != nil && err == nil {
		x.deliver(h, stop)
	}
	return err
}

// enterWorkspace makes the instance a concurrent writer until it stops.
func (r *run) enterWorkspace(ctx context.Context) (err error) {
	x := r.instance
	w := x.workspace
	if w == nil && x.Status().Workspace == "" {
		return nil
	}
	if w == nil || w.Fenced() {
		return &execution.RefusedError{Detail: "its workspace has left the runner; take a snapshot, and start an instance from that"}
	}
	if _, err = x.m.cfg.Workspaces.Get(ctx, w.ID, x.agent, x.Epoch); err != nil { // restores a dropped directory
		return err
	}
	if r.ticket, err = w.Enqueue(x.claim()); err != nil {
		return err
	}
	x.update(func() { x.status.Detail = "waiting for the workspace" })
	if err := r.ticket.Wait(ctx); err != nil {
		return err
	}
	w.Running.Add(x.id)
	return nil
}

func (x *Instance) claim() workspace.Claim {
	return workspace.Claim{Access: workspace.Concurrent, Owner: "instance " + x.id, Force: true}
}

// startProblem is what an agent learns of a start that failed. Other errors may name host paths.
func (x *Instance) startProblem(ctx context.Context, err error) string {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return strings.TrimSuffix(p.Message+"; "+p.Remedy, "; ")
	}
	if refused, ok := errors.AsType[*execution.RefusedError](err); ok {
		return refused.Detail
	}
	switch {
	case errors.Is(err, errFilesLost):
		return err.Error()
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return "the runner's disk is full; delete instances or images, or use another runner"
	case ctx.Err() == nil:
		x.m.cfg.Log.ErrorContext(ctx, "instance not started", "instance", x.id, "err", err)
	}
	return "the runner could not start it; its log has the cause"
}

func (r *run) watch() {
	x := r.instance
	exit, err := r.handle.Wait(x.m.ctx)
	if err != nil && x.m.ctx.Err() == nil {
		x.m.cfg.Log.Error("instance lost", "instance", x.id, "err", err)
		exit = supervisor.Exit{Kind: supervisor.KindLost}
	}
	if exit.Kind == supervisor.KindStartFailed {
		x.m.cfg.Log.Warn("instance not started", "instance", x.id, "detail", exit.Detail)
		exit.Detail = execution.InstanceDetail(exit)
	}
	r.end(exit, false)
}

// end releases what a run held. A closing Manager leaves that to the next one.
func (r *run) end(exit supervisor.Exit, lost bool) {
	x, m := r.instance, r.instance.m
	var stop *stopRequest
	x.update(func() { stop = r.stop })
	cause, detail := causeOf(exit, stop)
	if m.ctx.Err() != nil || m.cfg.Engine.Instances.EndCommands(m.ctx, x.id, detail) != nil {
		return
	}
	m.cfg.Launcher.Release(x.id)
	m.usage.countEnd(x.agent, r, exit)
	r.leaveWorkspace()
	_ = os.Truncate(x.dir("run/spec.json"), 0) // it has the variables
	ephemeral := false
	x.update(func() {
		s, now := x.status, time.Now()
		expired := cause == causeTimeout && s.State != skerryv1.InstancePaused && s.Spec.OnTimeout == skerryv1.OnTimeoutDelete
		s.State, s.Detail, s.Stopped, s.Expires = skerryv1.InstanceStopped, detail, timestamppb.New(now), nil
		if lost || !x.Created || r.first && exit.Kind == supervisor.KindStartFailed {
			s.State = skerryv1.InstanceFailed
		}
		if keep := m.cfg.Limits().KeepStopped; keep > 0 {
			s.Expires = timestamppb.New(now.Add(keep))
		}
		// The caller must be able to read why a start failed.
		x.run, ephemeral = nil, (expired || s.Spec.Ephemeral && exit.Kind != supervisor.KindStartFailed) && !x.Deleting
		x.Deleting = x.Deleting || expired
	})
	if err := x.save(m.ctx); err != nil { // the next daemon finds the supervisor's verdict
		m.cfg.Log.Error("end of instance not recorded", "instance", x.id, "err", err)
	}
	m.metrics.stops.WithLabelValues(cause).Inc()
	m.cfg.Log.Info("instance stopped", "instance", x.id, "agent", x.agent, "cause", cause, "detail", detail)
	r.markStarted()
	close(r.done)
	if ephemeral {
		x.discard()
	}
}

func causeOf(exit supervisor.Exit, stop *stopRequest) (cause, detail string) {
	switch {
	case exit.Kind == supervisor.KindTimedOut:
		return causeTimeout, timeoutPassed
	case stop != nil:
		return stop.cause, stop.reason
	case exit.Kind == supervisor.KindCancelled: // by an earlier daemon
		return causeRequested, exit.CancelReason
	case exit.Kind == supervisor.KindOOMKilled:
		return "memory", "it reached its memory limit"
	case exit.Kind == supervisor.KindQuotaExceeded:
		return causeDisk, exit.Detail
	case exit.Kind == supervisor.KindStartFailed:
		return "start_failed", exit.Detail
	case exit.Cause == exitcause.HostRestarted:
		return "reboot", "the host was restarted; files that were written shortly before may be incomplete"
	}
	return "lost", "its processes were killed on the host"
}

// leaveWorkspace commits what background processes wrote after the last command.
func (r *run) leaveWorkspace() {
	x := r.instance
	if r.ticket == nil {
		return
	}
	defer r.ticket.Release()
	w, ctx := x.workspace, x.m.ctx
	if r.ticket.Position() > 0 {
		return
	}
	err := ownership{x}.reown(ctx, instancefs.Everything())
	w.Running.Remove(x.id)
	lock := w.LockCommits()
	defer lock.Release()
	if lock.Wait(ctx) == nil {
		_, failed := w.Checkpoint(ctx, x.id)
		err = errors.Join(err, failed)
	}
	if w.Announce(); err != nil {
		x.m.cfg.Log.Error("workspace not committed after its instance stopped", "instance", x.id, "err", err)
	}
}

// Causes of a stop that the daemon requests.
const (
	causeRequested = "requested"
	causeDisk      = "disk"
	causeTimeout   = "timeout"
)

// requestStop returns the run that is to end, or nil if the instance is stopped.
func (x *Instance) requestStop(stop stopRequest) (r *run) {
	var h supervisor.Instance
	x.update(func() {
		if r = x.run; r != nil {
			h, r.stop = r.handle, cmp.Or(r.stop, &stop)
			r.stop.kill = r.stop.kill || stop.kill
		}
	})
	if r != nil {
		r.cancelStart()
	}
	if h.Handle != nil {
		x.deliver(h, &stop)
	}
	return r
}

func (x *Instance) deliver(h supervisor.Instance, stop *stopRequest) {
	var kill bool
	x.update(func() { kill = stop.kill })
	// A full disk keeps Cancel from storing its reason.
	if kill || h.Cancel(x.m.ctx, stop.reason) != nil {
		if err := h.Kill(x.m.ctx, stop.reason); err != nil {
			x.m.cfg.Log.Warn("stop not delivered", "instance", x.id, "err", err)
		}
	}
}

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

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instancecmd"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// run is an instance's life from one start to the next stop.
type run struct {
	instance *Instance
	process  *supervised.Process
	// done is closed when the instance has ended.
	done chan struct{}
	// released is closed when a hold of its mounts ends.
	released chan struct{}
	// alive ends with the sandbox. serving is held while the main process is being started.
	alive    context.Context //nolint:containedctx // lifetime of serve
	endAlive context.CancelFunc
	serving  sync.Mutex
	// checked is closed by the first change of its health.
	checked     chan struct{}
	markChecked func()
	// Only the run's goroutine uses these. first says that the instance has never run.
	ticket  *workspace.Ticket
	first   bool
	counted measured

	// The Manager's lock guards these.
	// started is closed when the instance runs or has ended. The release of a held main process replaces it.
	started chan struct{}
	// init is the host's pid of the sandbox's init, or 0. activity is its last Processes.Activity.
	init     int
	activity time.Duration
	// stopChecks is set while health checks run.
	stopChecks context.CancelFunc
}

func newRun(x *Instance) *run {
	r := &run{instance: x, started: make(chan struct{}), done: make(chan struct{}), checked: make(chan struct{}), released: make(chan struct{})}
	r.process = supervised.New(supervised.Config{Sandbox: ownSandbox{x}, Serves: true, Log: x.m.cfg.Log.With("instance", x.id)})
	r.alive, r.endAlive = context.WithCancel(x.m.ctx)
	r.markChecked = sync.OnceFunc(func() { close(r.checked) })
	return r
}

// markStarted needs the Manager's lock.
func (r *run) markStarted() {
	select {
	case <-r.started:
	default:
		close(r.started)
	}
}

// stopServing returns when nothing can submit the main process any more.
func (r *run) stopServing() {
	r.endAlive()
	r.serving.Lock()
	defer r.serving.Unlock()
}

// handle has no Handle until there is a supervisor.
func (r *run) handle() supervisor.Instance { return supervisor.Instance{Handle: r.process.Handle()} }

func (r *run) stopping() bool {
	_, requested := r.process.StopRequest()
	return requested
}

// begin starts the instance in the background. The caller holds the Manager's lock.
func (x *Instance) begin(timeout time.Duration) {
	x.chooseNetwork()
	r := newRun(x)
	x.run, x.Launch.Timeout = r, timeout
	s := x.status
	s.State, s.Detail, s.Started, s.Stopped, s.Expires = skerryv1.InstanceStarting, "", nil, nil, nil
	s.Health = nil
	mainProcess{x}.reset()
	x.m.spawn(func() {
		began := time.Now()
		if err := r.boot(); err != nil {
			r.end(supervisor.Exit{Kind: supervisor.KindStartFailed, Detail: r.startProblem(err)}, errors.Is(err, errFilesLost))
			return
		}
		if r.handle().AwaitStart(x.m.ctx) == nil {
			x.m.metrics.starts.Observe(time.Since(began).Seconds())
			x.m.wg.Go(r.serve)
		}
		r.watch()
	})
}

// serve starts or continues the main process and the health checks of a sandbox that accepts commands.
func (r *run) serve() {
	x := r.instance
	r.serving.Lock()
	defer r.serving.Unlock()
	if r.alive.Err() != nil || !(mainProcess{x}).start(r) {
		return
	}
	x.update(func() {
		if x.status.State == skerryv1.InstanceStarting {
			x.status.State, x.status.Detail = skerryv1.InstanceRunning, ""
		}
	})
	health{x}.sync()
	x.update(r.markStarted)
}

// boot prepares the instance's files and starts its supervisor.
func (r *run) boot() error {
	x := r.instance
	ctx, cancel := r.process.UntilStopped(x.m.ctx)
	defer cancel()
	prepare, first := x.create, true
	x.update(func() {
		if x.Created {
			prepare, first = x.reopen, false
		}
	})
	if err := cmp.Or(prepare(ctx), ctx.Err()); err != nil {
		return err
	}
	if err := (Copies{x}).awaitRelease(ctx, r); err != nil {
		return err
	}
	if err := r.enterWorkspace(ctx); err != nil {
		return err
	}
	x.update(func() {
		now := time.Now()
		x.status.Detail, x.status.Started, x.status.Expires = "", timestamppb.New(now), timestamppb.New(now.Add(x.Launch.Timeout))
		mainProcess{x}.reserve()
		health{x}.begin()
	})
	return r.process.Start(ctx, x.dir("run"), func(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
		r.first = first
		spec.Command.CheckUser = first && x.Status().Spec.User != "" // later, root must be able to repair /etc/passwd
		return r.spawn(ctx, dir, spec)
	})
}

// spawn records the instance before its supervisor can exist, so that a later daemon finds it.
func (r *run) spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if err := r.instance.save(ctx); err != nil {
		return nil, err
	}
	return r.instance.m.cfg.Shims.Start(ctx, dir, spec)
}

// enterWorkspace makes the instance a concurrent writer until it stops.
func (r *run) enterWorkspace(ctx context.Context) (err error) {
	x := r.instance
	w := x.workspace
	if w == nil && x.Status().Workspace == "" {
		return nil
	}
	if w == nil || w.Fenced() {
		return &live.RefusedError{Detail: "its workspace has left the runner; take a snapshot, and start an instance from that"}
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
func (r *run) startProblem(err error) string {
	x := r.instance
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return strings.TrimSuffix(p.Message+"; "+p.Remedy, "; ")
	}
	if refused, ok := errors.AsType[*live.RefusedError](err); ok {
		return refused.Detail
	}
	switch {
	case errors.Is(err, errFilesLost):
		return err.Error()
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return "the runner's disk is full; delete instances or images, or use another runner"
	case x.m.ctx.Err() == nil && !r.stopping():
		x.m.cfg.Log.Error("instance not started", "instance", x.id, "err", err)
	}
	return "the runner could not start it; its log has the cause"
}

func (r *run) watch() {
	x := r.instance
	exit, ok := r.process.Wait(x.m.ctx)
	if !ok {
		return
	}
	if exit.Kind == supervisor.KindStartFailed {
		x.m.cfg.Log.Warn("instance not started", "instance", x.id, "detail", exit.Detail)
		exit.Detail = live.Detail(exit)
	}
	r.end(exit, false)
}

// end releases what a run held. A closing Manager leaves that to the next one.
func (r *run) end(exit supervisor.Exit, lost bool) {
	x, m := r.instance, r.instance.m
	r.stopServing()
	cause, detail := r.causeOf(exit)
	if cause == causeExited {
		instancecmd.KillSecondSandboxes(m.ctx, m.cfg.Executions, x.id, detail)
	}
	r.stopJoined(detail)
	if m.ctx.Err() != nil || instancecmd.End(m.ctx, m.cfg.Executions, x.id, detail) != nil {
		return
	}
	r.process.Release()
	m.usage.countEnd(x.agent, r, exit)
	code, oomKilled := mainProcess{x}.result(exit)
	r.leaveWorkspace()
	Copies{x}.endRun(lost || exit.Kind == supervisor.KindLost)
	r.process.Forget(x.dir("run"))
	ephemeral := false
	x.update(func() {
		s, now := x.status, time.Now()
		expired := cause == causeTimeout && s.State != skerryv1.InstancePaused && s.Spec.OnTimeout == skerryv1.OnTimeoutDelete
		s.State, s.Detail, s.Stopped, s.Expires = skerryv1.InstanceStopped, detail, timestamppb.New(now), nil
		s.ExitCode, s.OomKilled = code, oomKilled
		health{x}.end()
		if lost || !x.Created || r.first && exit.Kind == supervisor.KindStartFailed {
			s.State = skerryv1.InstanceFailed
		}
		if keep := m.cfg.Limits().KeepStopped; keep > 0 {
			s.Expires = timestamppb.New(now.Add(keep))
		}
		// The caller must be able to read why a start failed.
		x.run, ephemeral = nil, (expired || s.Spec.Ephemeral && exit.Kind != supervisor.KindStartFailed) && !x.Deleting
		if ephemeral && cause == causeExited {
			ephemeral, s.Expires = false, timestamppb.New(now.Add(keepExited))
		}
		x.Deleting = x.Deleting || expired
	})
	if err := x.save(m.ctx); err != nil { // the next daemon finds the supervisor's verdict
		m.cfg.Log.Error("end of instance not recorded", "instance", x.id, "err", err)
	}
	m.metrics.stops.WithLabelValues(cause).Inc()
	m.cfg.Log.Info("instance stopped", "instance", x.id, "agent", x.agent, "cause", cause, "detail", detail)
	x.update(r.markStarted)
	close(r.done)
	if ephemeral {
		x.discard()
	}
}

// causeOf returns the metric's label and the instance's detail.
func (r *run) causeOf(exit supervisor.Exit) (cause, detail string) {
	stop, requested := r.process.StopRequest()
	switch {
	case exit.Kind == supervisor.KindTimedOut:
		return causeTimeout, timeoutPassed
	case exit.Cause == exitcause.MainEnded:
		return causeExited, exit.CancelReason
	case requested:
		return string(stop.Cause), stop.Reason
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
	causeExited    = "exited"
)

// requestStop returns the run that is to end, or nil if the instance is stopped.
func (x *Instance) requestStop(stop supervised.Stop) (r *run) {
	x.update(func() {
		r = x.run
		if r != nil {
			r.process.Mark(stop)
		}
	})
	if r != nil {
		r.process.Stop(x.m.ctx, stop)
	}
	return r
}

package instances

import (
	"context"
	"sync"
	"time"

	"skerry.internal/internal/api/ending"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// recordWait limits a stop's wait for the main execution's final record, which a full disk delays.
const recordWait = 5 * time.Second

// Run is an instance's life from one start to the next stop.
type Run struct {
	// began is its admission, or the daemon's start.
	began    time.Time
	Instance *Instance
	sandbox  Sandbox
	// ctx ends with a request to stop, with the sandbox, or with the Manager.
	ctx    context.Context //nolint:containedctx // a lifetime
	cancel context.CancelFunc
	// done is closed when its end is saved.
	done    chan struct{}
	serving sync.Mutex
	// ticket is its place in the workspace's queue. Only the run's goroutine uses it.
	ticket  *workspace.Ticket
	counted measured
	size    size
	// killsChecked is the host's count when watchKills last asked the supervisor.
	killsChecked int64
	// endedUnseen is set if the sandbox had ended when this daemon started.
	endedUnseen bool
}

func newRun(x *Instance) *Run {
	r := &Run{began: time.Now(), Instance: x, sandbox: x.m.cfg.NewSandbox(x), done: make(chan struct{})}
	r.killsChecked = x.m.capacity.kills.Load()
	r.ctx, r.cancel = context.WithCancel(x.m.tasks.ctx)
	return r
}

// Handle returns the supervisor.
func (r *Run) Handle() supervisor.Instance { return r.sandbox.Handle() }

// Serve calls f, unless the run is stopping. f must return when its context ends. The run waits
// for that, so f's commands and events never reach a later one.
func (r *Run) Serve(f func(context.Context)) {
	r.serving.Lock()
	defer r.serving.Unlock()
	if r.ctx.Err() == nil {
		f(r.ctx)
	}
}

func (r *Run) offer() {
	select {
	case r.Instance.m.offers <- r:
	case <-r.ctx.Done():
	}
}

func (r *Run) stop(stop supervised.Stop) {
	r.cancel()
	r.sandbox.Stop(r.Instance.m.tasks.ctx, stop)
}

// holdOrStop stops an instance that cannot be paused. A command with devices prevents a pause,
// and must not keep them past the timeout.
func (r *Run) holdOrStop() {
	if r.Instance.Hold(r.ctx) != nil && r.ctx.Err() == nil {
		r.Instance.Note(instancestate.Stop{Cause: ending.Timeout, Reason: instancestate.TimeoutPassed})
	}
}

// awaitEnd accepts a nil Run.
func (r *Run) awaitEnd(ctx context.Context) error {
	if r == nil {
		return nil
	}
	return r.Instance.m.tasks.await(ctx, r.done)
}

func (r *Run) watch() {
	if exit, ok := r.sandbox.Wait(r.Instance.m.tasks.ctx); ok {
		if why := r.cutBy(exit); why != nil {
			r.Instance.Note(instancestate.Stop{Cause: ending.PilotEnded, Reason: live.CutOffReason + " (" + why.Reason + ")", Kill: true})
		}
		exit = r.Instance.m.cfg.Kills.Explain(r.examine(exit))
		r.noteUnknownVictim(exit)
		r.Instance.Note(instancestate.Exited{Exit: exit})
	}
}

// finish releases what the run held. A closing Manager leaves that to the next one.
func (r *Run) finish(exited *instancestate.Record) {
	x, m, end := r.Instance, r.Instance.m, exited.Run.End
	ctx := m.tasks.ctx
	r.cancel()
	if r.endedUnseen {
		r.examineChips(ctx, end.Exit)
	}
	r.serving.Lock() // nothing can submit the main process after this
	defer r.serving.Unlock()
	if end.Cause == ending.Exited {
		instancecmd.KillSecondSandboxes(ctx, m.cfg.Executions, x.id, end.Detail)
	}
	r.stopJoined(exited)
	if ctx.Err() != nil || instancecmd.End(ctx, m.cfg.Executions, x.id, end.Detail) != nil {
		return
	}
	m.HostPorts.End(x.id)
	r.sandbox.Release()
	m.usage.countEnd(x.agent, r, end.Exit)
	r.noteSize(exited)
	main := r.awaitVerdicts(ctx, end.Cause)
	r.leaveWorkspace(ctx)
	if end.FilesLost || end.Exit.Kind == supervisor.KindLost {
		x.mounts.NewEpoch()
	}
	cause := end.Cause
	if cause == ending.Exited && main.GetOwner() == ending.Cluster {
		cause = main.Cause
	}
	m.metrics.stops.WithLabelValues(cause).Inc()
	m.cfg.Log.Info("instance stopped", "instance", x.id, "agent", x.agent, "cause", cause, "detail", end.Detail)
	// If this is not saved, the next daemon finds the supervisor's verdict.
	x.Note(instancestate.Ended{Main: main, Keep: m.cfg.Limits().KeepStopped})
	close(r.done)
}

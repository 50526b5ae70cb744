// Package instancehost gives instances their real sandboxes, writable roots and volumes.
//
// All instances of a runner share one range of ids, so an image is unpacked once. Namespaces
// separate them, and their directories are closed to other users. A root daemon also maps the
// agent's host user, as 65536, where the instance mounts its files. Its ids above that are not
// part of a layer's identity, so their number can change.
package instancehost

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/sandbox/supervisor"
)

// Sandboxes starts supervisors.
type Sandboxes struct {
	Launcher *launch.Launcher
	Shims    *supervisor.Launcher
	Log      *slog.Logger
}

// New is instances.Config.NewSandbox.
func (s Sandboxes) New(x *instances.Instance) instances.Sandbox {
	log := s.Log.With("instance", x.ID())
	process := supervised.New(supervised.Config{Sandbox: hooks{s.Launcher, x}, Serves: true, Log: log})
	return &box{process: process, hooks: hooks{s.Launcher, x}, shims: s.Shims, dir: x.Record().Launch.Instance.Dir, log: log}
}

// hooks is the supervised.Sandbox of an instance.
type hooks struct {
	launcher *launch.Launcher
	x        *instances.Instance
}

func (h hooks) launch() live.Launch {
	r := h.x.Record()
	l := r.Launch
	l.Timeout += r.Margin()
	return l
}

func (h hooks) Spec(ctx context.Context) (supervisor.Spec, error) {
	return h.launcher.Spec(ctx, h.x.ID(), h.x.Workspace(), h.launch())
}

func (h hooks) Begin(ctx context.Context, handle *supervisor.Handle, found bool) error {
	return h.launcher.Begin(ctx, h.x.ID(), h.x.Workspace(), h.launch(), handle, found)
}

func (h hooks) Resume() error { return h.launcher.Resume(h.x.ID(), h.x.Workspace(), h.launch()) }

func (h hooks) Release() {
	h.launcher.Release(h.x.ID())
	h.launcher.EndLease(h.x.Record().Lease())
}

// box implements instances.Sandbox.
type box struct {
	process *supervised.Process
	hooks   hooks
	shims   *supervisor.Launcher
	dir     string
	log     *slog.Logger
	init    atomic.Int64
}

func (b *box) Start(ctx context.Context, checkUser bool, record func() error) error {
	return b.process.Start(ctx, b.dir, func(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
		spec.Command.CheckUser = checkUser
		err := os.RemoveAll(dir)
		if err == nil {
			err = os.Mkdir(dir, 0o700)
		}
		recordErr := record() // also after a failure, which then counts as that of this supervisor
		if err := cmp.Or(err, recordErr); err != nil {
			return nil, err
		}
		return b.shims.Start(ctx, dir, spec)
	})
}

// Attach takes a supervisor's files that are torn or missing for a sign of a reboot.
func (b *box) Attach(ctx context.Context) (supervisor.State, supervisor.Exit) {
	found, err := b.process.Attach(ctx, b.dir)
	if err != nil {
		b.log.WarnContext(ctx, "instance lost", "err", err)
	}
	if found.State == supervisor.StateRunning {
		return found.State, supervisor.Exit{}
	}
	exit, ended, _ := supervisor.ReadExit(b.dir)
	if !ended {
		exit = supervisor.Exit{Kind: supervisor.KindLost, Cause: exitcause.HostRestarted}
		_, _ = supervisor.EndAbandoned(b.dir) // if somebody removed the directory
	}
	exit.Detail = live.Detail(exit)
	return found.State, exit
}

func (b *box) AwaitStart(ctx context.Context) error { return b.Handle().AwaitStart(ctx) }

func (b *box) Wait(ctx context.Context) (supervisor.Exit, bool) {
	exit, ok := b.process.Wait(ctx)
	if exit.Kind == supervisor.KindStartFailed {
		b.log.WarnContext(ctx, "instance not started", "detail", exit.Detail)
		exit.Detail = live.Detail(exit)
	}
	return exit, ok
}

func (b *box) Release() {
	b.process.Release()
	b.process.Forget(b.dir)
}

func (b *box) Stop(ctx context.Context, stop supervised.Stop) { b.process.Stop(ctx, stop) }

// Pause leaves their grace time to processes that this or an earlier daemon has asked to stop.
func (b *box) Pause(ctx context.Context) error {
	h := b.Handle()
	if status, err := h.Status(ctx); err == nil && status.Stopping != "" {
		return supervisor.ErrNotRunning
	}
	err := h.Pause(ctx)
	if _, stopping := b.process.StopRequest(); stopping { // the supervisor thaws them only once
		_ = h.Resume(ctx) // they may have ended
		return supervisor.ErrNotRunning
	}
	return err
}

func (b *box) Resume(ctx context.Context) error { return b.Handle().Resume(ctx) }

func (b *box) Renew(ctx context.Context, d time.Duration) error { return b.Handle().Renew(ctx, d) }

func (b *box) Handle() supervisor.Instance {
	if h := b.process.Handle(); h != nil {
		return supervisor.Instance{Handle: h}
	}
	return supervisor.OpenInstance(b.dir) // its requests find no supervisor
}

func (b *box) Init(ctx context.Context) int {
	if h := b.process.Handle(); h != nil && b.init.Load() == 0 {
		status, _ := h.Status(ctx) // a later call asks again
		b.init.CompareAndSwap(0, int64(status.LeaderPID))
	}
	return int(b.init.Load())
}

func (b *box) HostPorts() hostports.Supervisor {
	return hostPorts{supervisor.HostPorts{Instance: b.Handle()}, b.hooks}
}

// hostPorts also names the host in an instance without an image, whose /etc/hosts only the daemon can write.
type hostPorts struct {
	supervisor.HostPorts
	of hooks
}

func (h hostPorts) AddName(ctx context.Context) error {
	if x := h.of.x; x.Record().Launch.Instance.HostSystem {
		if err := h.of.launcher.AddHostsLine(x.ID(), sandboxnet.HostLine); err != nil {
			return err
		}
	}
	return h.HostPorts.AddName(ctx)
}

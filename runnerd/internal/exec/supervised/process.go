// Package supervised is the daemon's side of one supervisor's life. Executions, instances and
// tool workers all take these steps:
//
//	Start, or Attach after a restart of the daemon
//	Wait
//	Release, also if Start failed or was never called
//
// A stop may be requested at any time. If the daemon closes before Wait has a verdict, it releases
// nothing, and the next daemon attaches.
package supervised

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"skerry.internal/internal/base/gate"
	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor"
)

// Sandbox is what a process holds on the host, from Spec until Release and across restarts of the daemon.
type Sandbox interface {
	// Spec takes the resources and describes the sandbox.
	Spec(ctx context.Context) (supervisor.Spec, error)
	// Begin creates the sandbox, unless the supervisor does. found means that an earlier daemon
	// may have done so. A failure becomes the supervisor's verdict.
	Begin(ctx context.Context, h *supervisor.Handle, found bool) error
	// Resume restores the daemon's state for a sandbox that still runs.
	Resume() error
	Release()
}

// Spawn starts a supervisor in dir, or hands the spec to one that exists.
type Spawn func(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error)

// Config of a Process.
type Config struct {
	Sandbox Sandbox
	// Serves is set for an instance, whose supervisor reports its end over a socket.
	Serves bool
	Log    *slog.Logger
	// Name identifies the process in Log, unless that already does.
	Name slog.Attr
	// Step is called where tests crash the daemon. It may be nil.
	Step func(step string)
}

// Process is one supervised sandbox. One goroutine takes its steps; any may stop it or get its handle.
type Process struct {
	cfg               Config
	found             bool
	started, stopping chan struct{}
	// deliveries admits stops to the supervisor's directory until Release.
	deliveries gate.Gate

	mu     sync.Mutex
	handle *supervisor.Handle
	stop   *Stop
	blamed exitcause.Cause
}

// New returns a process that has no supervisor yet.
func New(cfg Config) *Process {
	if cfg.Step == nil {
		cfg.Step = func(string) {}
	}
	return &Process{cfg: cfg, started: make(chan struct{}), stopping: make(chan struct{})}
}

// log adds the name only when there is something to report, because the handler searches it for credentials.
func (p *Process) log() *slog.Logger { return p.cfg.Log.With(p.cfg.Name) }

// ErrStopped is returned by Start after a request to stop.
var ErrStopped = errors.New("stopped before its start")

// Start builds the sandbox and spawns its supervisor.
func (p *Process) Start(ctx context.Context, dir string, spawn Spawn) error {
	if _, stopped := p.StopRequest(); stopped {
		return ErrStopped
	}
	spec, err := p.cfg.Sandbox.Spec(ctx)
	if err != nil {
		return fmt.Errorf("build sandbox: %w", err)
	}
	p.cfg.Step("sandbox made")
	h, err := spawn(ctx, dir, spec)
	if err != nil {
		return err
	}
	p.cfg.Step("started")
	if stop, pending := p.adopt(h); pending {
		p.deliver(context.WithoutCancel(ctx), stop.Kill)
	}
	return nil
}

// adopt returns the request to stop that found no supervisor, if there was one.
func (p *Process) adopt(h *supervisor.Handle) (stop Stop, pending bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handle = h
	close(p.started)
	if p.stop == nil {
		return Stop{}, false
	}
	return *p.stop, true
}

// Found is what an earlier daemon left.
type Found struct {
	State supervisor.State
	// Resumed is set if it runs and has all its resources again.
	Resumed bool
}

// Attach adopts the supervisor in dir. If that never started, Start may follow in another directory.
func (p *Process) Attach(ctx context.Context, dir string) (Found, error) {
	h, state, err := p.attach(ctx, dir)
	if err != nil || state == supervisor.StateNeverStarted {
		return Found{State: state}, err
	}
	p.found = true
	p.adopt(h)
	if state != supervisor.StateRunning {
		return Found{State: state}, nil
	}
	err = p.cfg.Sandbox.Resume()
	if err != nil {
		p.log().ErrorContext(ctx, "sandbox continues without its network", "err", err)
	}
	return Found{State: state, Resumed: err == nil}, nil
}

func (p *Process) attach(ctx context.Context, dir string) (*supervisor.Handle, supervisor.State, error) {
	if !p.cfg.Serves {
		return supervisor.Attach(ctx, dir)
	}
	in, state, err := supervisor.AttachInstance(ctx, dir)
	return in.Handle, state, err
}

// Handle returns nil until Started is closed.
func (p *Process) Handle() *supervisor.Handle {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.handle
}

// Started is closed when there is a supervisor, and so a log.
func (p *Process) Started() <-chan struct{} { return p.started }

// Wait completes the sandbox and returns the verdict, or false if ctx ends first.
func (p *Process) Wait(ctx context.Context) (supervisor.Exit, bool) {
	h := p.Handle()
	if err := p.cfg.Sandbox.Begin(ctx, h, p.found); err != nil {
		if ctx.Err() != nil {
			return supervisor.Exit{}, false
		}
		p.log().ErrorContext(ctx, "sandbox not made", "err", err)
	}
	if h.Connects() {
		p.cfg.Step("begun")
	}
	exit, err := h.Wait(ctx)
	switch {
	case err == nil:
		return p.withCause(exit), true
	case ctx.Err() != nil:
		return exit, false
	case errors.Is(err, supervisor.ErrNeverStarted):
		p.log().WarnContext(ctx, "supervisor not started", "err", err)
		exit = supervisor.Exit{Kind: supervisor.KindStartFailed, Cause: exitcause.NoSupervisor, Detail: "the supervisor could not start; the runner's log says why"}
	default:
		p.log().ErrorContext(ctx, "supervisor lost", "err", err)
		exit = supervisor.Exit{Kind: supervisor.KindLost, Detail: "its supervisor ended without a verdict"}
	}
	exit.Ended = time.Now()
	return exit, true
}

// Release frees the sandbox's resources. No process of it may be alive. Afterwards no stop
// touches the supervisor's directory, which can then be removed or used again.
func (p *Process) Release() {
	p.deliveries.Close()
	p.cfg.Sandbox.Release()
}

// Forget empties the spec in dir, which may hold secrets. That is cheaper than removing it.
func (p *Process) Forget(dir string) {
	if err := os.Truncate(filepath.Join(dir, "spec.json"), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.log().Warn("input not removed", "err", err)
	}
}

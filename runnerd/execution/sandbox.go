package execution

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// commandSandbox is the supervised.Sandbox of an execution.
type commandSandbox struct {
	x          *live.Execution
	launcher   Launcher
	workspaces *workspace.Manager
}

func (s commandSandbox) Spec(ctx context.Context) (supervisor.Spec, error) {
	if s.x.Refused != nil {
		return supervisor.Spec{}, s.x.Refused
	}
	if why := crowding(ctx, s.workspaces, s.x); why != "" { // it may have been queued long ago
		return supervisor.Spec{}, &RefusedError{Detail: why}
	}
	return s.launcher.Spec(ctx, s.x.ID, s.x.Workspace, withInterpreter(ctx, s.x))
}

func (s commandSandbox) Begin(ctx context.Context, h *supervisor.Handle, found bool) error {
	return s.launcher.Begin(ctx, s.x.ID, s.x.Workspace, withInterpreter(ctx, s.x), h, found)
}

func (s commandSandbox) Resume() error { return s.launcher.Resume(s.x.ID, s.x.Workspace, s.x.Launch) }

func (s commandSandbox) Release() { s.launcher.Release(s.x.ID) }

// sandboxStarter is the live.Starter of a command that gets its own sandbox.
type sandboxStarter struct {
	x           *live.Execution
	pool        *supervisor.Pool
	launches    *prometheus.CounterVec
	suspectHost func() // may be nil
	// pooled is set if the workspace's next command is likely to need the same mounts.
	pooled bool
	// started is what this daemon launched.
	started *supervisor.Spec
}

func (s *sandboxStarter) Spawn(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	if !s.pooled {
		spec.Parts = nil
	}
	h, path, err := s.pool.Start(ctx, s.x.WorkspaceID(), dir, spec)
	if err != nil {
		return nil, err
	}
	s.started = &spec
	s.launches.WithLabelValues(string(path)).Inc()
	return h, nil
}

func (s *sandboxStarter) StartFailed(exit supervisor.Exit) supervisor.Exit {
	if exit.Code == nil && s.suspectHost != nil {
		s.suspectHost()
	}
	return exit
}

func (s *sandboxStarter) Recorded(ctx context.Context) {
	if s.started != nil && !s.x.Fenced() {
		s.pool.Prepare(ctx, s.x.WorkspaceID(), *s.started)
	}
}

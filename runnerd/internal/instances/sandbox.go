package instances

import (
	"context"

	"skerry.internal/runnerd/internal/live"
	"skerry.internal/sandbox/supervisor"
)

// ownSandbox is the supervised.Sandbox of an instance.
type ownSandbox struct{ x *Instance }

func (s ownSandbox) launch() (l live.Launch) {
	s.x.update(func() { l = s.x.Launch })
	l.Timeout += s.x.margin()
	return l
}

func (s ownSandbox) Spec(ctx context.Context) (supervisor.Spec, error) {
	return s.x.m.cfg.Launcher.Spec(ctx, s.x.id, s.x.workspace, s.launch())
}

func (s ownSandbox) Begin(ctx context.Context, h *supervisor.Handle, found bool) error {
	return s.x.m.cfg.Launcher.Begin(ctx, s.x.id, s.x.workspace, s.launch(), h, found)
}

func (s ownSandbox) Resume() error {
	return s.x.m.cfg.Launcher.Resume(s.x.id, s.x.workspace, s.launch())
}

func (s ownSandbox) Release() { s.x.m.cfg.Launcher.Release(s.x.id) }

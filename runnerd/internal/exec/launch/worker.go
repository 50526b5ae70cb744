package launch

import (
	"context"
	"path"
	"time"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/exec/supervised"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/egress"
	"skerry.internal/sandbox/supervisor"
)

// Worker is the sandbox of a tool worker. It belongs to no execution.
type Worker struct {
	ID string
	// Files is the host directory that becomes /workspace, and Dir is the supervisor's.
	Files, Dir string
	// UID is negative if the daemon is not root.
	UID, GID int
	Argv     []string
	Env      map[string]string
	// API is the host directory of the socket that leads to the coordinator, or "".
	API string
	Grant
}

// Grant is what only a tool worker's sandbox gets.
type Grant struct {
	// Egress is nil for no network.
	Egress   *egress.Policy
	Secrets  []sandbox.Secret
	ReadOnly []sandbox.Bind
}

// toolHook mounts runnerd-tools for whatever runs it.
func toolHook(program func() string) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if len(r.Argv) > 0 && r.Argv[0] == toolspec.Program && program() != "" {
			p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: program(), Target: toolspec.Program})
		}
		return nil
	}}
}

// grantHook gives a worker its secrets, files and API socket.
func grantHook(host *sandbox.Host) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		p.Secrets, p.DenyPtrace = r.worker.Secrets, true
		p.ReadOnly = append(p.ReadOnly, r.worker.ReadOnly...)
		if r.worker.API != "" {
			p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: r.worker.API, Target: path.Dir(toolspec.APISocket)})
		}
		return host.MakePlaces(r.worker.ReadOnly)
	}}
}

// WorkerSandbox returns the sandbox of a tool worker.
func (l *Launcher) WorkerSandbox(w Worker) supervised.Sandbox {
	agent := user{w.UID, w.GID}
	return workerSandbox{l, &request{Launch: execution.Launch{Argv: w.Argv, Env: w.Env}, id: w.ID, settings: l.cfg.Settings(), files: w.Files, dir: w.Dir,
		agent: agent, owner: agent, worker: &w, plan: l.workerPlan()}}
}

type workerSandbox struct {
	l *Launcher
	r *request
}

func (s workerSandbox) Spec(ctx context.Context) (supervisor.Spec, error) {
	spec, err := s.l.command(ctx, s.r)
	spec.Log = supervisor.LogLimits{HeadBytes: 64 << 10, TailBytes: 1 << 20}
	return spec, err
}

// Begin does not complete an earlier daemon's start, because no call waits for that worker.
func (s workerSandbox) Begin(ctx context.Context, h *supervisor.Handle, found bool) error {
	if found || !h.Connects() {
		return nil
	}
	return s.l.begin(ctx, s.r, h, false)
}

func (s workerSandbox) Resume() error { return s.l.resume(s.r) }

// Release waits for the container's removal, because the worker's successor has the same ID.
func (s workerSandbox) Release() {
	s.l.release(s.r.id)
	ctx, cancel := context.WithTimeout(s.l.ends.ctx, workerRemoval)
	defer cancel()
	if err := s.l.cfg.Host.End(ctx, s.r.id); err != nil {
		s.l.cfg.Log.Warn("tool worker not removed", "id", s.r.id, "err", err)
	}
}

// workerRemoval keeps a runtime that hangs from blocking the daemon's start or shutdown.
const workerRemoval = 30 * time.Second

// SpawnWorker is the supervised.Spawn of tool workers.
func (l *Launcher) SpawnWorker(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	return supervisor.Start(ctx, l.cfg.Shim, dir, spec)
}

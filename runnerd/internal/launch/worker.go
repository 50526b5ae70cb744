package launch

import (
	"context"
	"errors"
	"path"

	"skerry.internal/internal/toolspec"
	"skerry.internal/runnerd/execution"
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

// toolHook mounts runnerd-tools for whatever runs it, and gives a worker its grant.
func toolHook(program func() string, host *sandbox.Host) hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if len(r.Argv) > 0 && r.Argv[0] == toolspec.Program && program() != "" {
			p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: program(), Target: toolspec.Program})
		}
		if r.worker == nil {
			return nil
		}
		p.Secrets, p.DenyPtrace = r.worker.Secrets, true
		p.ReadOnly = append(p.ReadOnly, r.worker.ReadOnly...)
		if r.worker.API != "" {
			p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: r.worker.API, Target: path.Dir(toolspec.APISocket)})
		}
		return host.MakePlaces(r.worker.ReadOnly)
	}}
}

func (l *Launcher) workerRequest(w Worker) *request {
	agent := user{w.UID, w.GID}
	return &request{Launch: execution.Launch{Argv: w.Argv, Env: w.Env}, id: w.ID, settings: l.cfg.Settings(), files: w.Files, dir: w.Dir,
		agent: agent, owner: agent, worker: &w}
}

// StartWorker starts a worker. After an error, or when the worker has exited, call RemoveWorker.
func (l *Launcher) StartWorker(ctx context.Context, w Worker) (*supervisor.Handle, error) {
	r := l.workerRequest(w)
	spec, err := l.command(ctx, r)
	if err != nil {
		return nil, err
	}
	spec.Log = supervisor.LogLimits{HeadBytes: 64 << 10, TailBytes: 1 << 20}
	h, err := supervisor.Start(ctx, l.cfg.Shim, w.Dir, spec)
	if err != nil || !h.Connects() {
		return h, err
	}
	if err := l.begin(ctx, r, h, false); err != nil {
		return nil, errors.Join(err, StopWorker(ctx, h))
	}
	return h, nil
}

// ResumeWorker adopts a worker that an earlier daemon started.
func (l *Launcher) ResumeWorker(w Worker) error { return l.resume(l.workerRequest(w)) }

// StopWorker cancels a worker and waits for its exit.
func StopWorker(ctx context.Context, h *supervisor.Handle) error {
	err := h.Cancel(ctx, "the worker is replaced")
	if err == nil {
		_, err = h.Wait(ctx)
	}
	return err
}

// RemoveWorker is like Release, but waits for the container's removal, because the
// worker's successor has the same ID.
func (l *Launcher) RemoveWorker(ctx context.Context, id string) error {
	l.release(id)
	return l.cfg.Host.End(ctx, id)
}

package live

import (
	"context"

	"skerry.internal/runnerd/internal/host/health"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Runtime is what a runner's executions, gangs and instances share.
type Runtime struct {
	// Open ends when the daemon stops. Waiting ends then, and sandboxes continue.
	Open       context.Context //nolint:containedctx // a lifetime
	Executions *Set
	IDs        *IDSource
	Shims      *supervisor.Launcher
	Workspaces *workspace.Manager
	// Kills is nil if each sandbox has a memory cgroup.
	Kills *hostmemory.Kills
	Disk  *health.Disk
	// HostFails probes whether no sandbox can start. It and Mounts may be nil.
	HostFails func(context.Context) bool
	Mounts    Mounts
	// Leases is nil on a host without devices.
	Leases Leases
	// Overflow may be nil.
	Overflow Overflow
}

// Overflow removes new files that have taken the runner over its disk limit.
type Overflow interface {
	// Relieve does so now, if it is necessary.
	Relieve(context.Context)
	// Verdict describes the files that an execution has lost, or returns "".
	Verdict(execution string) string
}

// Admit returns an error if the runner accepts no new work, or the agent may not write. w may be nil.
func (r Runtime) Admit(ctx context.Context, w *workspace.Workspace, agent string) error {
	if err := r.Executions.Refusal(); err != nil {
		return err
	}
	return r.AdmitWrites(ctx, w, agent)
}

// AdmitWrites checks the disk and the workspace, which may be nil.
func (r Runtime) AdmitWrites(ctx context.Context, w *workspace.Workspace, agent string) error {
	if w == nil {
		return r.Workspaces.Admit(ctx, agent)
	}
	return w.Admit(ctx)
}

// WhileOpen returns a context that also ends with open, for the cause ShuttingDown.
func WhileOpen(ctx, open context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(open, func() { cancel(ShuttingDown()) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

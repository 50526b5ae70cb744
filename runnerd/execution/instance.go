package execution

import (
	"context"
	"sync/atomic"

	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/portforward"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Instances is what the engine needs of a runner's instances, which end with their agent's other work.
type Instances interface {
	// StopEach asks those that match to stop, and counts them.
	StopEach(match func(agent, workspace string) bool, reason string) int
	// Uses reports whether one of them mounts a revision, or needs the log of an execution.
	Uses(id string) bool
	// BeforeCommit gives the files that an instance wrote to its workspace's owner.
	BeforeCommit(ctx context.Context, id string) error
}

type noInstances struct{}

func (noInstances) StopEach(func(string, string) bool, string) int { return 0 }
func (noInstances) Uses(string) bool                               { return false }
func (noInstances) BeforeCommit(context.Context, string) error     { return nil }

// InstanceWork holds the runner's Instances. Its own methods are released, and only call the
// packages that the instances use directly.
type InstanceWork struct {
	Instances
	runtime *live.Runtime
}

// Open returns an error if the runner accepts no new work.
func (w *InstanceWork) Open() error { return w.runtime.Executions.Refusal() }

// Admit is Open, and also checks the disk and the workspace, which may be nil.
func (w *InstanceWork) Admit(ctx context.Context, ws *workspace.Workspace, agent string) error {
	return w.runtime.Admit(ctx, ws, agent)
}

// StartSupervisor starts an instance's supervisor.
func (w *InstanceWork) StartSupervisor(ctx context.Context, dir string, spec supervisor.Spec) (supervisor.Instance, error) {
	h, err := w.runtime.Shims.Start(ctx, dir, spec)
	return supervisor.Instance{Handle: h}, err
}

// DeviceCommand returns a command that runs in a second sandbox of the instance, or "".
func (w *InstanceWork) DeviceCommand(id string) string {
	return instancecmd.DeviceCommand(w.runtime.Executions, id)
}

// EndCommands cancels the commands of an instance that has stopped, and waits until no sandbox has its root.
func (w *InstanceWork) EndCommands(ctx context.Context, id, reason string) error {
	return instancecmd.End(ctx, w.runtime.Executions, id, reason)
}

// Connect is like Interaction.Connect for an instance. open counts its connections.
func (w *InstanceWork) Connect(ctx context.Context, in supervisor.Instance, port uint16, open *atomic.Int32, ended <-chan struct{}) (*Forward, error) {
	return portforward.Dial(ctx, w.runtime.Open, in.Handle, port, open, ended)
}

// Kill ends an agent's execution without a grace time, if it runs. Cancel must follow it.
func (w *InstanceWork) Kill(ctx context.Context, agent, id, reason string) {
	w.runtime.Executions.Kill(ctx, agent, id, reason)
}

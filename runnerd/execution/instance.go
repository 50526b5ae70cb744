package execution

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync/atomic"

	"skerry.internal/internal/exitcause"
	"skerry.internal/internal/layer"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Instance is the instance that a launch is, or runs in. Such a launch may have no workspace.
type Instance struct {
	ID string `json:"id"`
	// Dir is that of the instance's supervisor.
	Dir  string `json:"dir"`
	User string `json:"user,omitempty"`
	// Shell makes sh stand in for a missing bash.
	Shell bool `json:"shell,omitempty"`
	// HostSystem means that it has no image. Its root then has only HOME and /tmp.
	HostSystem bool `json:"host_system,omitempty"`
	// OneID is set for a command if the root mode is "single". Only hints use it.
	OneID bool `json:"one_id,omitempty"`
	// Sandbox is set for the instance itself, and for a command with devices, which needs a second one.
	Sandbox *InstanceSandbox `json:"sandbox,omitempty"`
}

// InstanceSandbox is what the sandboxes of an instance share.
type InstanceSandbox struct {
	Root     layer.Root `json:"root"`
	ImageEnv []string   `json:"image_env,omitempty"`
	SudoUser string     `json:"sudo_user,omitempty"`
	// UID is the agent's host user, or negative if the daemon is not root.
	UID int `json:"uid"`
	// Limits apply where Launch.Resources has none. They reserve nothing.
	Limits Resources `json:"limits,omitzero"`
}

// Instances is what the engine needs of a runner's instances, which end with their agent's other work.
type Instances interface {
	// StopEach asks those that match to stop, and counts them.
	StopEach(match func(agent, workspace string) bool, reason string) int
	// Uses reports whether one of them mounts a revision.
	Uses(revision string) bool
	// BeforeCommit gives the files that an instance wrote to its workspace's owner.
	BeforeCommit(ctx context.Context, id string) error
}

type noInstances struct{}

func (noInstances) StopEach(func(string, string) bool, string) int { return 0 }
func (noInstances) Uses(string) bool                               { return false }
func (noInstances) BeforeCommit(context.Context, string) error     { return nil }

// InstanceWork connects the engine and the instances.
type InstanceWork struct {
	Instances
	live        *liveSet
	shims       *supervisor.Launcher
	interaction *Interaction
	workspaces  *workspace.Manager
	cancel      func(all []*live, reason string) int
}

// Open returns an error if the runner accepts no new work.
func (w *InstanceWork) Open() error {
	w.live.mu.Lock()
	defer w.live.mu.Unlock()
	return w.live.refusal()
}

// Admit is Open, and also checks the disk and the workspace, which may be nil.
func (w *InstanceWork) Admit(ctx context.Context, ws *workspace.Workspace, agent string) error {
	if err := w.Open(); err != nil {
		return err
	}
	return admit(ctx, w.workspaces, ws, agent)
}

// StartSupervisor starts an instance's supervisor.
func (w *InstanceWork) StartSupervisor(ctx context.Context, dir string, spec supervisor.Spec) (supervisor.Instance, error) {
	h, err := w.shims.Start(ctx, dir, spec)
	return supervisor.Instance{Handle: h}, err
}

func (w *InstanceWork) commands(id string, devicesOnly bool) []*live {
	return slices.DeleteFunc(w.live.all(), func(x *live) bool {
		return x.launch.Instance == nil || x.launch.Instance.ID != id || devicesOnly && (x.launch.Devices == nil || x.supervisor() == nil)
	})
}

// DeviceCommand returns a command that runs in a second sandbox of the instance, or "".
func (w *InstanceWork) DeviceCommand(id string) string {
	for _, x := range w.commands(id, true) {
		return x.record.Id
	}
	return ""
}

// WithDevices returns the set of instances that have such a command.
func (w *InstanceWork) WithDevices() map[string]bool {
	ids := map[string]bool{}
	for _, x := range w.live.all() {
		if x.launch.Instance != nil && x.launch.Devices != nil {
			ids[x.launch.Instance.ID] = true
		}
	}
	return ids
}

// EndCommands cancels the commands of an instance that has stopped, and waits until no sandbox has its root.
func (w *InstanceWork) EndCommands(ctx context.Context, id, reason string) error {
	commands := w.commands(id, false)
	for _, x := range commands {
		x.blame(exitcause.InstanceStopped)
	}
	w.cancel(commands, "the instance stopped: "+reason)
	for _, x := range w.commands(id, true) {
		if _, err := x.supervisor().Wait(ctx); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Connect is like Interaction.Connect for an instance. open counts its connections.
func (w *InstanceWork) Connect(ctx context.Context, in supervisor.Instance, port uint16, open *atomic.Int32, ended <-chan struct{}) (*Forward, error) {
	return w.interaction.forward(ctx, in.Handle, port, open, ended)
}

// startInInstance hands a command to the instance's supervisor.
func (l Launch) startInInstance(ctx context.Context, dir string, spec supervisor.Spec) (*supervisor.Handle, error) {
	spec.Command = &supervisor.Command{Args: l.Argv, Shell: l.Instance.Shell, Cwd: l.Cwd, User: l.Instance.User, KillRest: l.KillOnExit, ReportPID: true}
	for _, name := range slices.Sorted(maps.Keys(l.Env)) {
		spec.Command.Env = append(spec.Command.Env, name+"="+l.Env[name])
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	h, err := supervisor.OpenInstance(l.Instance.Dir).Start(ctx, dir, spec)
	if errors.Is(err, supervisor.ErrNotRunning) {
		return nil, errInstanceStopped
	}
	return h, err
}

var errInstanceStopped = errors.New("the instance stopped before the command started")

// served reports whether an instance's init starts the command.
func (l Launch) served() bool { return l.Instance != nil && l.Instance.Sandbox == nil }

// enqueueIn returns an admitted ticket if there is no workspace. An instance already has its
// place in the queue, so its commands must not wait for a writer that waits for it.
func enqueueIn(w *workspace.Workspace, id string, l Launch, force bool) (*workspace.Ticket, error) {
	if l.Instance != nil {
		return workspace.FreeTicket(), nil
	}
	return w.Enqueue(l.claim(id, force))
}

func (x *live) workspaceID() string { return cmp.Or(x.w, &workspace.Workspace{}).ID }

func (x *live) fenced() bool { return x.w != nil && x.w.Fenced() }

// unchanged is the result of an execution that did not run.
func (x *live) unchanged() workspace.Committed {
	if x.w == nil {
		return workspace.Committed{}
	}
	return workspace.Committed{Snapshot: x.w.HeadSnapshot(), Changes: &skerryv1.Changes{}}
}

// writes counts an execution among its workspace's running executions.
func writes(w *workspace.Workspace, id string) {
	if w != nil {
		w.Running.Add(id)
	}
}

package instances

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path"
	"sync"
	"time"

	"skerry.internal/internal/linux/instancefs"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/portforward"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

// startWait is how long a call waits for an instance that is starting.
const startWait = 10 * time.Second

// running returns the run of an instance that is neither paused nor stopping.
func (x *Instance) running(ctx context.Context) (r *run, h supervisor.Instance, err error) {
	h, paused, err := x.active()
	if err != nil {
		if _, err := x.Await(ctx, startWait); err != nil {
			return nil, h, err
		}
		h, paused, err = x.active()
	}
	x.update(func() {
		if r = x.run; err == nil && (paused || r == nil) {
			err = x.notRunning()
		}
	})
	return r, h, err
}

// Command makes l a command of the instance, and returns the workspace that it writes to, or nil.
// One with devices gets what a second sandbox needs.
func (x *Instance) Command(ctx context.Context, l *live.Launch, user string, shell bool) (*workspace.Workspace, error) {
	if _, _, err := x.running(ctx); err != nil {
		return nil, err
	}
	var own live.Launch
	var err error
	x.update(func() { own, err = x.Launch, checkNotFilesOnly(x) })
	if err != nil {
		return nil, err
	}
	in := *own.Instance
	in.User, in.Shell = realUser(&in, cmp.Or(user, in.User)), shell
	l.Instance, l.Concurrent, l.Network, l.Direct = &in, true, own.Network, own.Direct
	chooseSandbox(l, own)
	return x.workspace, nil
}

// chooseSandbox leaves a command to the instance's init, or gives one with devices the instance's settings.
func chooseSandbox(l *live.Launch, own live.Launch) {
	if l.Devices == nil {
		l.Instance.Sandbox = nil
		return
	}
	env := map[string]string{}
	maps.Copy(env, own.Env)
	maps.Copy(env, l.Env)
	l.Env, l.Environment, l.Attachments, l.NetworkFilter = env, own.Environment, own.Attachments, own.NetworkFilter
	if !path.IsAbs(l.Cwd) && !instancefs.InHome(l.Cwd) {
		l.Cwd = path.Join(own.Cwd, l.Cwd)
	}
}

// realUser lets the sudo user's name stand for the only user of an instance without an image.
func realUser(in *live.Instance, user string) string {
	if in.HostSystem && user != "" && user == in.Sandbox.SudoUser {
		return sandbox.UserName
	}
	return user
}

// Connect connects to a port of the instance's loopback interface.
func (x *Instance) Connect(ctx context.Context, port uint16) (*portforward.Forward, error) {
	r, h, err := x.running(ctx)
	if err != nil {
		return nil, err
	}
	return portforward.Dial(ctx, x.m.cfg.Open, h.Handle, port, &x.forwards, r.done)
}

// StopEach asks the instances that match to stop, and counts them.
func (m *Manager) StopEach(match func(agent, workspace string) bool, reason string) int {
	found := m.where(func(x *Instance) bool { return x.run != nil && !x.run.stopping() && match(x.agent, x.status.Workspace) })
	var requests sync.WaitGroup
	for _, x := range found {
		requests.Go(func() {
			x.requestStop(supervised.Stop{Cause: causeRequested, Reason: cmp.Or(reason, "the runner's work was cancelled")})
		})
	}
	requests.Wait()
	return len(found)
}

// Uses reports whether an instance mounts a revision, or has an execution as its latest or previous main process.
func (m *Manager) Uses(id string) bool {
	return len(m.where(func(x *Instance) bool {
		return x.Launch.Environment == id && x.status.State != skerryv1.InstanceFailed || x.status.MainExecution == id || x.Main.Previous == id
	})) > 0
}

// BeforeCommit gives the files that an instance wrote to its workspace's owner.
func (m *Manager) BeforeCommit(ctx context.Context, id string) error {
	x, err := m.Find(m.Owner(id), id)
	if err != nil {
		return nil //nolint:nilerr // its removal has done it
	}
	return ownership{x}.reownChanged(ctx)
}

func closeFiles(files ...*os.File) {
	for _, f := range files {
		_ = f.Close() // pipes, and nil after an error
	}
}

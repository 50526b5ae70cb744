package instances

import (
	"context"

	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/portforward"
	"skerry.internal/runnerd/workspace"
)

// Command makes l a command of the instance, and returns the workspace that it writes to, or nil.
func (x *Instance) Command(ctx context.Context, l *live.Launch, user string, shell bool) (*workspace.Workspace, error) {
	if _, err := x.Running(ctx); err != nil {
		return nil, err
	}
	r := x.Record()
	if err := r.CheckNotFilesOnly(); err != nil {
		return nil, err
	}
	if l.Devices != nil && r.Lease() != "" { // it could wait for its own instance
		return nil, problem.Invalid("options.npu", "leave it out", "the instance holds chips, which each of its commands has")
	}
	r.Command(l, user)
	l.Instance.Shell = shell
	return x.Workspace(), nil
}

// Connect connects to a port of the instance's loopback interface.
func (x *Instance) Connect(ctx context.Context, port uint16) (*portforward.Forward, error) {
	r, err := x.Running(ctx)
	if err != nil {
		return nil, err
	}
	return portforward.Dial(ctx, x.m.cfg.Open, r.Handle().Handle, port, &x.forwards, r.done)
}

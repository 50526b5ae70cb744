package instances

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancecmd"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// Stop returns when no process of the instance is left.
func (x *Instance) Stop(ctx context.Context, stop instancestate.Stop) error { return x.end(ctx, stop) }

// end applies an event that stops the current run, and waits for that.
func (x *Instance) end(ctx context.Context, e instancestate.Event) error {
	s, err := x.step(e)
	if err != nil {
		return err
	}
	if err := x.perform(ctx, s); err != nil {
		return err
	}
	return s.run.awaitEnd(ctx)
}

// Renew sets the deadline to d from now.
func (x *Instance) Renew(ctx context.Context, d time.Duration) error {
	if err := x.Apply(ctx, instancestate.Renew{Timeout: d}); err != nil {
		return err
	}
	return x.Apply(ctx, instancestate.Renewed{Timeout: d})
}

// Filter replaces the network filter, which may be nil.
func (x *Instance) Filter(ctx context.Context, filter *live.NetworkFilter, asked *skerryv1.NetworkFilter) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return x.Apply(ctx, instancestate.Filter{Rules: filter, Asked: asked})
}

// Pause suspends the instance's processes.
func (x *Instance) Pause(ctx context.Context) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	defer x.Note(instancestate.FreezeDone{})
	if err := x.freeze(ctx); err != nil {
		return err
	}
	return x.Apply(ctx, instancestate.Paused{})
}

// Hold pauses the instance for as long as the runner allows.
func (x *Instance) Hold(ctx context.Context) error {
	if x.Record().Lease() != "" {
		return problem.Invalid("hold", "stop the instance, or pause it until its timeout", "would keep the instance's chips idle")
	}
	if err := x.Pause(ctx); err != nil {
		return err
	}
	return x.Renew(ctx, x.m.cfg.Limits().Hold)
}

// freeze refuses while a second sandbox could change the files.
func (x *Instance) freeze(ctx context.Context) error {
	if id := instancecmd.DeviceCommand(x.m.cfg.Executions, x.id); id != "" && x.Record().CheckActive() == nil {
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "wait for its end, or cancel it",
			"execution %s holds devices in the instance, and cannot be paused", id).Retry()
	}
	return x.Apply(ctx, instancestate.Freeze{})
}

// Snapshot stores the instance's files as an image. config may be nil.
func (x *Instance) Snapshot(ctx context.Context, name string, config *skerryv1.ImageConfig) (*skerryv1.Image, error) {
	if err := x.m.cfg.Images.Finish(ctx, x.Record().ImageID()); err != nil { // it can run, stop or be deleted meanwhile
		return nil, err
	}
	unlock, err := x.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return x.snapshot(ctx, name, config)
}

// snapshot needs the instance's lock.
func (x *Instance) snapshot(ctx context.Context, name string, config *skerryv1.ImageConfig) (_ *skerryv1.Image, err error) {
	switch r := x.Record(); r.Status.State {
	case skerryv1.InstanceStopped:
		err = x.reopen(ctx)
	case skerryv1.InstancePaused:
		err = r.CheckActive()
	default:
		err = x.freeze(ctx)
		done := instancestate.FreezeDone{Thaw: err == nil}
		defer func() { _ = x.Apply(ctx, done) }() // it may have ended
	}
	if errors.Is(err, instancestate.ErrFilesLost) {
		err = problem.New(connect.CodeDataLoss, problem.InstanceNotRunning, "start another instance", "instance %s: %v", x.id, err)
	}
	if err != nil {
		return nil, err
	}
	r := x.Record()
	return x.m.cfg.Images.Commit(ctx, x.agent, r.ImageID(), r.Root(), name, config)
}

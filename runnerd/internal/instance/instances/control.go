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
	if err := x.m.cfg.Images.AdmitImage(ctx, x.agent); err != nil {
		return nil, err
	}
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

// SnapshotPartial is Snapshot with Images.CommitPartial. It returns nil if the instance needs Snapshot instead.
func (x *Instance) SnapshotPartial(ctx context.Context, config *skerryv1.ImageConfig) (*skerryv1.StoredImage, error) {
	unlock, err := x.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return x.snapshotPartial(ctx, config)
}

// snapshot needs the instance's lock.
func (x *Instance) snapshot(ctx context.Context, name string, config *skerryv1.ImageConfig) (image *skerryv1.Image, err error) {
	err = x.whileFrozen(ctx, func(r *instancestate.Record) (err error) {
		image, err = x.m.cfg.Images.Commit(ctx, x.agent, r.ImageID(), r.Root(), name, config)
		return err
	})
	return image, err
}

// snapshotPartial needs the instance's lock.
func (x *Instance) snapshotPartial(ctx context.Context, config *skerryv1.ImageConfig) (files *skerryv1.StoredImage, err error) {
	if x.Record().Root().OnDemand == nil {
		return nil, nil
	}
	err = x.whileFrozen(ctx, func(r *instancestate.Record) (err error) {
		files, err = x.m.cfg.Images.CommitPartial(ctx, x.agent, r.ImageID(), r.Root(), config)
		return err
	})
	return files, err
}

// whileFrozen calls read while no process can change the instance's files.
func (x *Instance) whileFrozen(ctx context.Context, read func(*instancestate.Record) error) (err error) {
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
		return err
	}
	return read(x.Record())
}

package instances

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instancecmd"
	"skerry.internal/runnerd/internal/live"
	"skerry.internal/runnerd/internal/supervised"
	"skerry.internal/sandbox/supervisor"
)

// lock waits for other changes of state.
func (x *Instance) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case x.busy <- struct{}{}:
		return func() { <-x.busy }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// active returns the supervisor of an instance that is running or paused.
func (x *Instance) active() (h supervisor.Instance, paused bool, err error) {
	x.update(func() {
		if paused = x.status.State == skerryv1.InstancePaused; !paused && x.status.State != skerryv1.InstanceRunning || x.run.stopping() {
			err = x.notRunning()
			return
		}
		h = x.run.handle()
	})
	return h, paused, err
}

func (x *Instance) awaitEnd(ctx context.Context, r *run) error {
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-x.m.ctx.Done():
		return problem.New(connect.CodeUnavailable, problem.ShuttingDown, "repeat the call", "the runner is shutting down").Retry()
	}
}

// Renew sets the deadline to d from now.
func (x *Instance) Renew(ctx context.Context, d time.Duration) error {
	h, _, err := x.active()
	x.update(func() {
		if x.status.State == skerryv1.InstanceStarting && x.status.MainExecution != "" && !x.run.stopping() && x.run.handle().Handle != nil { // it may wait for devices
			h, err = x.run.handle(), nil
		}
	})
	if err == nil {
		err = x.explain(h.Renew(ctx, d+x.margin()))
	}
	if err != nil {
		return err
	}
	x.update(func() {
		if x.run != nil {
			x.status.Expires = timestamppb.New(time.Now().Add(d))
		}
	})
	return x.save(ctx)
}

// Filter replaces the network filter, which may be nil.
func (x *Instance) Filter(ctx context.Context, filter *live.NetworkFilter, asked *skerryv1.NetworkFilter) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	var l live.Launch
	x.update(func() {
		if x.status.State == skerryv1.InstanceStarting {
			err = x.notRunning()
		} else if target := x.status.Spec.Join; target != "" {
			err = problem.Invalid("networkFilter", "change the filter of "+target, "the instance has the network of the instance that it joins")
		} else if x.Launch.Network == skerryv1.NetworkNone {
			err = problem.Invalid("networkFilter", "start the instance with a network policy, and a filter without hosts", "the instance has no network to filter")
		} else {
			x.Launch.NetworkFilter, x.status.Spec.NetworkFilter = filter, asked
			l = x.Launch
		}
	})
	if err != nil {
		return err
	}
	return errors.Join(x.m.cfg.Launcher.UpdateNetwork(x.id, l), x.save(ctx))
}

// Pause suspends the instance's processes.
func (x *Instance) Pause(ctx context.Context) error {
	unlock, err := x.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	defer health{x}.sync()
	h, _, err := x.active()
	if err == nil {
		err = x.freeze(ctx, h)
	}
	if err != nil {
		return err
	}
	return x.setState(ctx, skerryv1.InstancePaused)
}

// freeze refuses while a second sandbox could change the files. The caller syncs the health checks after it.
func (x *Instance) freeze(ctx context.Context, h supervisor.Instance) error {
	if id := instancecmd.DeviceCommand(x.m.cfg.Executions, x.id); id != "" {
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "wait for its end, or cancel it",
			"execution %s holds devices in the instance, and cannot be paused", id).Retry()
	}
	x.update(health{x}.suspend)
	return x.explain(h.Pause(context.WithoutCancel(ctx)))
}

func (x *Instance) setState(ctx context.Context, state string) error {
	x.update(func() {
		if x.run != nil {
			x.status.State = state
		}
	})
	return x.save(ctx)
}

// Snapshot stores the instance's files as an image. config may be nil.
func (x *Instance) Snapshot(ctx context.Context, name string, config *skerryv1.ImageConfig) (*skerryv1.Image, error) {
	unlock, err := x.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	return x.snapshot(ctx, name, config)
}

// snapshot needs the instance's lock.
func (x *Instance) snapshot(ctx context.Context, name string, config *skerryv1.ImageConfig) (*skerryv1.Image, error) {
	status := x.Status()
	h, paused, err := x.active()
	switch {
	case status.State == skerryv1.InstanceStopped:
		err = x.reopen(ctx)
	case err == nil && !paused:
		defer health{x}.sync()
		if err = x.freeze(ctx, h); err == nil {
			defer func() { _ = h.Resume(context.WithoutCancel(ctx)) }() // it may have ended
		}
	}
	if errors.Is(err, errFilesLost) {
		err = problem.New(connect.CodeDataLoss, problem.InstanceNotRunning, "start another instance", "instance %s: %v", x.id, err)
	}
	if err != nil {
		return nil, err
	}
	return x.m.cfg.Images.Commit(ctx, x.agent, x.imageID(), x.root(), name, config)
}

// imageID returns the image below the writable layer, or "".
func (x *Instance) imageID() (id string) {
	x.update(func() { id = cmp.Or(x.Base, x.status.ImageId) })
	return id
}

func (x *Instance) root() (root layer.Root) {
	x.update(func() { root = x.Launch.Instance.Sandbox.Root })
	root.Shim = x.m.cfg.Shim
	return root
}

// Delete stops the instance and removes its files. It needs no free space, and continues if ctx ends.
func (x *Instance) Delete(ctx context.Context) error {
	done := make(chan error, 1)
	x.update(func() { x.m.spawn(func() { done <- x.remove() }) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-x.m.ctx.Done():
		return x.awaitEnd(ctx, &run{})
	}
}

// discard is Delete for the Manager's own goroutines.
func (x *Instance) discard() {
	if err := x.remove(); err != nil && x.m.ctx.Err() == nil {
		x.m.cfg.Log.Error("instance not removed", "instance", x.id, "err", err)
	}
}

func (x *Instance) remove() error {
	m := x.m
	x.update(func() {
		if key := (agentKey{x.agent, x.status.IdempotencyKey}); m.byKey[key] == x {
			delete(m.byKey, key)
		}
		x.Deleting = true
	})
	if err := x.awaitEnd(m.ctx, x.requestStop(supervised.Stop{Cause: causeRequested, Reason: "it was deleted", Kill: true})); err != nil {
		return err
	}
	unlock, err := x.lock(m.ctx)
	if err != nil {
		return err
	}
	defer unlock()
	removed := false
	x.update(func() { removed = m.byID[x.id] != x })
	if removed { // an imported instance may have the directory now
		return nil
	}
	_ = x.save(m.ctx) // the disk may be full
	if _, err := os.Lstat(x.dir("layer")); err == nil {
		if err := x.root().Remove(m.ctx); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(x.dir("")); err != nil {
		return err
	}
	mounts{x}.measure(m.ctx) // no other instance may mount them
	if err := (membership{x}).leave(m.ctx); err != nil {
		return err
	}
	m.cfg.Images.Release(x.id)
	m.cfg.Images.Release(x.id + exportSuffix)
	x.saving.Lock()
	defer x.saving.Unlock()
	if err := m.cfg.Records.Delete(m.ctx, x.id); err != nil {
		return err
	}
	x.update(func() {
		delete(m.byID, x.id)
		mounts{x}.detach()
	})
	NamedVolumes{m}.dropCopies()
	return nil
}

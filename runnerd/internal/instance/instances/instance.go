package instances

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/internal/instance/volumes"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// Instance is one instance.
type Instance struct {
	// These never change.
	m         *Manager
	id, agent string
	mounts    *volumes.Mounts
	mounted   mountedWorkspace

	forwards atomic.Int32
	// waitedAtStop is set if a read of its image was waiting when its sandbox was last asked to stop.
	waitedAtStop atomic.Bool

	// busy is held during a request that takes several events.
	busy chan struct{}
	// exported is the image that Export made since the last stop.
	exported string

	// saving orders the journal's writes.
	saving         sync.Mutex
	saved, removed atomic.Bool
	// stale is set while the journal lacks a change because its write failed.
	stale atomic.Bool

	// mu orders the events. Reading the record does not need it.
	mu     sync.Mutex
	record atomic.Pointer[instancestate.Record]
	// run is this daemon's latest, or nil.
	run *Run
	// changed is closed and replaced after each event's effects.
	changed chan struct{}
}

// ID returns the instance's id.
func (x *Instance) ID() string { return x.id }

// Record returns the current state, which the caller must not change.
func (x *Instance) Record() *instancestate.Record { return x.record.Load() }

// Status returns a copy of the record, as callers see it. A pilot's end shortens only the
// reported time, because the scheduler can move it, and that stop is not the instance's own timeout.
func (x *Instance) Status() *skerryv1.Instance {
	r, cutoff := x.Record(), x.m.cfg.Cutoff()
	status := r.Public()
	if status.Detail == pullingDetail {
		status.Detail = cmp.Or(x.m.cfg.Images.WaitingFor(status.Spec.Image), pullingDetail)
	}
	if lease := r.Lease(); lease != "" && r.Preparing {
		if what := x.m.cfg.Launcher.WaitingFor(lease); what != "" {
			status.Detail = "waiting for " + what
		}
	}
	if r.Live() && cutoff != nil && status.Expires.AsTime().After(cutoff.AsTime()) {
		status.Expires, status.PilotEnds = cutoff, cutoff
	}
	return status
}

// Mounts returns the instance's volumes.
func (x *Instance) Mounts() *volumes.Mounts { return x.mounts }

// Workspace returns nil unless the instance mounts one.
func (x *Instance) Workspace() *workspace.Workspace { return x.mounted.workspace.Load() }

// current returns a record together with its run.
func (x *Instance) current() (*instancestate.Record, *Run) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.Record(), x.run
}

// Apply changes the state and runs the effects. It returns the state's refusal, or the error of an effect.
func (x *Instance) Apply(ctx context.Context, e instancestate.Event) error {
	s, err := x.step(e)
	if err != nil {
		return err
	}
	return x.perform(ctx, s)
}

// Note is Apply for an event whose sender can do nothing about an error.
func (x *Instance) Note(e instancestate.Event) {
	if err := x.Apply(x.m.tasks.ctx, e); err != nil {
		x.m.cfg.Log.Error("change of instance not recorded", "instance", x.id, "event", fmt.Sprintf("%T", e), "err", err)
	}
}

// step is a transition whose effects have yet to run.
type step struct {
	record  *instancestate.Record
	run     *Run
	effects []instancestate.Effect
}

// step is the only place that changes the record. It does not block.
func (x *Instance) step(e instancestate.Event) (step, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	before := x.Record()
	next, effects, err := instancestate.Next(before, e, time.Now())
	if err != nil {
		return step{}, err
	}
	if next.Live() && !before.Live() {
		x.run = newRun(x)
	}
	x.m.groups.Update(x.id, memberState(next))
	x.publish(before, next)
	x.m.live.store(x, next)
	if before.Live() && !next.Live() {
		x.m.capacity.free()
	}
	return step{next, x.run, effects}, nil
}

func (x *Instance) perform(ctx context.Context, s step) (first error) {
	for _, effect := range s.effects {
		err := x.runEffect(ctx, effect, s)
		first = cmp.Or(first, err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	close(x.changed)
	x.changed = make(chan struct{})
	return x.Explain(first)
}

func (x *Instance) runEffect(ctx context.Context, effect instancestate.Effect, s step) error {
	switch effect {
	case instancestate.Save:
		return x.save(ctx)
	case instancestate.FreezeSandbox:
		return s.run.sandbox.Pause(context.WithoutCancel(ctx))
	case instancestate.ThawSandbox:
		return s.run.sandbox.Resume(context.WithoutCancel(ctx))
	case instancestate.SetDeadline:
		return s.run.sandbox.Renew(ctx, s.record.Run.Renewal)
	case instancestate.UpdateNetwork:
		return x.m.cfg.Launcher.UpdateNetwork(x.id, s.record.Launch)
	case instancestate.Relink:
		return s.run.relink(ctx)
	case instancestate.StopSandbox:
		x.noteStop(s.record)
		s.run.stop(*s.record.Run.Stop)
	case instancestate.Boot:
		x.m.tasks.spawn(s.run.boot)
	case instancestate.Watch:
		x.m.tasks.spawn(s.run.adopt)
	case instancestate.Offer:
		s.run.offer()
	case instancestate.Hold:
		s.run.holdOrStop()
	case instancestate.Finish:
		s.run.finish(s.record)
	case instancestate.Remove:
		x.m.tasks.spawn(x.discard)
	default:
		return fmt.Errorf("unknown effect %q", effect)
	}
	return nil
}

// save writes the record as it is now.
func (x *Instance) save(ctx context.Context) error {
	x.saving.Lock()
	defer x.saving.Unlock()
	if x.removed.Load() {
		return nil
	}
	body, err := x.Record().Encode()
	if err != nil {
		return err
	}
	if err := x.m.cfg.Health.UnlessHung(func() error { return x.m.cfg.Records.Put(context.WithoutCancel(ctx), x.id, body) }); err != nil {
		x.stale.Store(x.saved.Load())
		return err
	}
	x.saved.Store(true)
	return nil
}

// Explain converts the supervisor's error for an instance that has just ended.
func (x *Instance) Explain(err error) error {
	if errors.Is(err, supervisor.ErrNotRunning) {
		return x.Record().NotRunning()
	}
	return err
}

// lock waits for other requests that take several events.
func (x *Instance) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case x.busy <- struct{}{}:
		return func() { <-x.busy }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

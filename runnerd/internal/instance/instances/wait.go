package instances

import (
	"context"
	"time"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// StartWait is how long a call waits for an instance that is starting.
const StartWait = 10 * time.Second

// Until waits for a record that matches. It returns nil if ctx ends or the Manager closes first.
func (x *Instance) Until(ctx context.Context, match func(*instancestate.Record) bool) *instancestate.Record {
	for {
		x.mu.Lock()
		r, changed := x.Record(), x.changed
		x.mu.Unlock()
		if match(r) {
			return r
		}
		if x.m.tasks.await(ctx, changed) != nil {
			return nil
		}
	}
}

// Await waits up to d while the instance is starting. The record that it returns is durable.
func (x *Instance) Await(ctx context.Context, d time.Duration) (*skerryv1.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	x.Until(ctx, func(r *instancestate.Record) bool { return !r.Is(skerryv1.InstanceStarting) })
	if !x.saved.Load() {
		if err := x.save(ctx); err != nil {
			return nil, abandon(x, err)
		}
	}
	return x.Status(), nil
}

// Wait is what a caller waits for after an instance's start.
type Wait struct {
	Limit            time.Duration
	Healthy, Stopped bool
}

// For is like Instance.Await. Reaching the limit is not an error.
func (w Wait) For(ctx context.Context, x *Instance) (*skerryv1.Instance, error) {
	ctx, done := live.WhileOpen(ctx, x.m.cfg.Open)
	defer done()
	ctx, cancel := context.WithTimeout(ctx, w.Limit)
	defer cancel()
	status, err := x.Await(ctx, w.Limit)
	switch _, run := x.current(); {
	case err != nil, !w.Stopped && !(w.Healthy && instancerecord.AwaitsHealth(status)):
		return status, err
	case w.Stopped:
		_ = run.awaitEnd(ctx) // the status shows whether it has
	default:
		x.Until(ctx, func(r *instancestate.Record) bool { return r.Status.Health.GetState() != instancerecord.HealthStarting })
	}
	return x.Status(), nil
}

// Running returns the run of an instance that is neither paused nor stopping. It waits for a start.
func (x *Instance) Running(ctx context.Context) (*Run, error) {
	if x.Record().Is(skerryv1.InstanceStarting) {
		if _, err := x.Await(ctx, StartWait); err != nil {
			return nil, err
		}
	}
	r, run := x.current()
	return run, r.CheckRunning()
}

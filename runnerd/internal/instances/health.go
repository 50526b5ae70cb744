package instances

import (
	"cmp"
	"context"
	"errors"
	"time"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/healthcheck"
	"skerry.internal/sandbox/supervisor"
)

// health runs an instance's health check, if it has one.
type health struct{ x *Instance }

// begin and end mark a run's limits. They need the Manager's lock.
func (h health) begin() {
	if h.x.Check != nil && !h.x.Main.Held {
		h.x.status.Health = &skerryv1.InstanceHealth{State: instancerecord.HealthStarting}
	}
}

func (h health) end() {
	h.suspend()
	if last := h.x.status.Health; last != nil {
		last.State = instancerecord.Unhealthy
	}
}

// suspend stops the checks until sync, and discards the one in flight. It needs the Manager's lock.
func (h health) suspend() {
	if r := h.x.run; r != nil && r.stopChecks != nil {
		r.stopChecks()
		r.stopChecks = nil
	}
}

// sync makes the checks run if, and only if, the instance does.
func (h health) sync() {
	x := h.x
	x.update(func() {
		r, check := x.run, x.Check
		if check == nil || x.Main.Held || x.status.State != skerryv1.InstanceRunning {
			h.suspend()
		} else if r.stopChecks == nil {
			ctx, cancel := r.process.UntilStopped(x.m.ctx)
			r.stopChecks = cancel
			x.m.spawn(func() { h.monitor(ctx, r, check) })
		}
	})
}

func (h health) monitor(ctx context.Context, r *run, check *healthcheck.Check) {
	x := h.x
	var started time.Time
	x.update(func() { started = cmp.Or(x.Main.Released, x.status.Started.AsTime()) })
	for pause.For(ctx, check.Delay(x.Status().Health, time.Since(started))) {
		age := time.Since(started)
		result, err := check.Run(ctx, r.handle())
		if err == nil {
			err = h.record(ctx, r, check.Next(x.Status().Health, age, result))
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, supervisor.ErrNotRunning) {
			x.m.cfg.Log.WarnContext(ctx, "health check not run or not recorded", "instance", x.id, "err", err)
		}
	}
}

// record writes to the journal only if the state changes.
func (h health) record(ctx context.Context, r *run, next *skerryv1.InstanceHealth) error {
	x, changed := h.x, false
	x.update(func() {
		if ctx.Err() == nil {
			changed = next.State != x.status.Health.GetState()
			x.status.Health = next
		}
	})
	if !changed {
		return nil
	}
	defer r.markChecked()
	return x.save(ctx)
}

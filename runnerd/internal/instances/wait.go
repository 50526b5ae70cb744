package instances

import (
	"context"
	"time"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/live"
)

// Wait is what a caller waits for after an instance's start.
type Wait struct {
	Limit            time.Duration
	Healthy, Stopped bool
}

// For is like Instance.Await. Reaching the limit is not an error.
func (w Wait) For(ctx context.Context, x *Instance) (*skerryv1.Instance, error) {
	ctx, done := live.WhileOpen(ctx, x.m.cfg.Open)
	defer done()
	limit := time.NewTimer(w.Limit)
	defer limit.Stop()
	status, err := x.Await(ctx, w.Limit)
	if err != nil || !w.Stopped && !(w.Healthy && instancerecord.AwaitsHealth(status)) {
		return status, err
	}
	var r *run
	x.update(func() { r = x.run })
	if r == nil {
		return x.Status(), nil
	}
	checked := r.checked
	if w.Stopped {
		checked = nil
	}
	select {
	case <-checked:
	case <-r.done:
	case <-limit.C:
	case <-ctx.Done():
	}
	return x.Status(), nil
}

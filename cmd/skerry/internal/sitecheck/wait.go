package sitecheck

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// poolPatience gives a provisioner time to report on a new attempt.
	poolPatience = 40 * time.Second
	// provisionerGone exceeds a provisioner's longest interval.
	provisionerGone = 3 * time.Minute
)

// wait is one wait for capacity.
type wait struct {
	agent  *agent
	began  time.Time
	reason string
}

func (a *agent) newWait() *wait { return &wait{agent: a, began: time.Now()} }

// note reports a new reason, and returns an error when the wait must end.
func (w *wait) note(ctx context.Context, reason string) error {
	a, waited := w.agent, time.Since(w.began)
	if reason != w.reason {
		w.reason = reason
		a.options.Progress(a.target.name, reason)
	}
	if a.target.pool != nil && waited > min(poolPatience, a.options.Wait) {
		pools, _ := listPools(asAdmin(ctx), a.api) // the wait still has its limit
		for _, pool := range pools {
			if err := broken(pool); err != nil && pool.Spec.GetName() == a.target.name {
				return err
			}
		}
	}
	// Earlier waits of the same check may have used its time.
	if end, limited := ctx.Deadline(); waited > a.options.Wait || limited && time.Until(end) < 5*time.Second {
		return NotRun.because("raise --wait, or run the check when there is capacity", "after %s, %s", a.options.Wait, reason)
	}
	return nil
}

// broken returns an error for a pool that will get no pilot without its admin.
func broken(pool *skerryv1.Pool) error {
	switch {
	case slices.ContainsFunc(pool.Pilots, func(p *skerryv1.Pilot) bool { return p.State == skerryv1.PilotUp }):
	case pool.Problem != nil && pool.Problem.Reason != slurm.QueueFull:
		return Failed.because("correct the pool's configuration; see skerry pool status", "the pool gets no pilot: %s: %s", pool.Problem.Reason, pool.Problem.Message)
	case len(pool.Pilots) == 0 && time.Since(pool.ProvisionerSeen.AsTime()) > provisionerGone:
		return Failed.because("start it and read its log; for a personal cluster, run skerry up", "the pool's provisioner is not running")
	}
	return nil
}

// whenFree repeats a call that has an idempotency key while it lacks a pilot or capacity.
func whenFree[Req, Res any](ctx context.Context, a *agent, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*Res, error) {
	for w := a.newWait(); ; pause.For(ctx, time.Second) {
		res, err := instanceio.Call(ctx, method, req)
		if !instanceio.LacksCapacity(err) {
			return res, err
		}
		if err := w.note(ctx, findingOf(err).detail); err != nil {
			return nil, err
		}
	}
}

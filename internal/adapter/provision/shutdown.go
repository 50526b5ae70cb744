package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Shutdown cancels the pilots' work, and returns once they have handed their data over and their jobs
// have ended. Run must not be running. It returns the pilots that had run, but ended without a handover.
// After each round, it calls waiting with the names of the pilots and jobs that are left.
func (p *Provisioner) Shutdown(ctx context.Context, waiting func(names []string)) (lost []string, _ error) {
	pools := p.managers()
	defer func() { // also after an error, because the next call would not know them
		for _, m := range pools {
			lost = append(lost, slices.Compact(slices.Sorted(slices.Values(m.lost)))...)
		}
	}()
	for wait := 200 * time.Millisecond; ; wait = min(wait*5/4, 5*time.Second) {
		jobs, err := p.site.Jobs(ctx)
		if err != nil {
			return nil, err
		}
		var left []string
		for _, m := range pools {
			m.closing = true
			if err := m.step(ctx, jobs, nil); err != nil {
				return nil, fmt.Errorf("pool %s: %w", m.cfg.Name, err)
			}
			left = append(left, m.remaining(jobs)...)
		}
		if len(left) == 0 {
			return nil, nil
		}
		if waiting(slices.Compact(slices.Sorted(slices.Values(left)))); !pause.For(ctx, wait) {
			return nil, ctx.Err()
		}
	}
}

func (m *manager) remaining(jobs []Job) (names []string) {
	for _, p := range m.pool.Pilots {
		names = append(names, p.Name)
	}
	for _, job := range jobs {
		if job.Pool == m.cfg.Name && job.active() {
			names = append(names, job.Name)
		}
	}
	return names
}

func (m *manager) endAll(ctx context.Context, jobs map[string]Job) (err error) {
	why := &skerryv1.PoolProblem{Reason: skerryv1.PilotShutdown, Message: "the cluster was shut down"}
	for _, p := range m.pool.Pilots {
		if p.End.GetReason() == why.Reason {
			continue
		}
		// The coordinator gives up a pilot that has not joined. One that has just joined hands over.
		err = errors.Join(err, m.end(ctx, p.Name, false, why))
		if job := jobs[p.Name]; p.State == skerryv1.PilotPending && job.active() {
			m.cancel(ctx, job)
		}
	}
	return err
}

package slurm

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ActiveJobs returns the jobs that were submitted from a state directory and have not ended.
func ActiveJobs(ctx context.Context, scheduler Scheduler, stateDir string) ([]slurm.Job, error) {
	pools, _ := os.ReadDir(stateDir) // it is created with the first pilot
	ours := map[string]bool{}
	for _, pool := range pools {
		maps.Copy(ours, files(filepath.Join(stateDir, pool.Name())).submitted())
	}
	if len(ours) == 0 {
		return nil, nil
	}
	jobs, err := scheduler.Jobs(ctx)
	return slices.DeleteFunc(jobs, func(job slurm.Job) bool { return job.Ended() || !ours[job.Name] }), err
}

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
		jobs, err := p.scheduler.Jobs(ctx)
		if err != nil {
			return nil, err
		}
		var left []string
		for _, m := range pools {
			m.closing = true
			if err := m.step(ctx, jobs, nil); err != nil {
				return nil, fmt.Errorf("pool %s: %w", m.cfg.name, err)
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

func (m *manager) remaining(jobs []slurm.Job) (names []string) {
	for _, p := range m.pool.Pilots {
		names = append(names, p.Name)
	}
	submitted := m.files.submitted()
	for _, job := range jobs {
		if submitted[job.Name] && !job.Ended() {
			names = append(names, job.Name)
		}
	}
	return names
}

func (m *manager) endAll(ctx context.Context, jobs map[string]slurm.Job) (err error) {
	why := &skerryv1.PoolProblem{Reason: skerryv1.PilotShutdown, Message: "the cluster was shut down"}
	for _, p := range m.pool.Pilots {
		if p.End.GetReason() == why.Reason {
			continue
		}
		// The coordinator gives up a pilot that has not joined. One that has just joined hands over.
		err = errors.Join(err, m.end(ctx, p.Name, false, why))
		if job := jobs[p.Name]; p.State == skerryv1.PilotPending && job.ID != "" && !job.Ended() {
			m.cancel(ctx, job)
		}
	}
	return err
}

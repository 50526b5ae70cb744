package provision

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/batch"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// manager manages one pool. Losing its memory only restarts timers.
type manager struct {
	parent   *Provisioner
	cfg      Pool
	log      *slog.Logger
	scaler   scaler
	patience patience

	// pool is the coordinator's last response, and now its time.
	pool         *skerryv1.Pool
	now          time.Time
	surplusSince time.Time
	seen         map[string]sighting
	// unconfirmed has the errors of submissions that may have succeeded, by pilot.
	unconfirmed map[string]*skerryv1.PoolProblem
	pruned      time.Time
	// reported is the problem of the last report.
	reported *skerryv1.PoolProblem
	// changed says that the last step submitted a job, or found one lost or starting.
	changed bool
	// closing ends all pilots instead of scaling, and lost then lists those that still had workspaces.
	closing bool
	lost    []string
}

// sighting says since when a pilot and its job have had their states.
type sighting struct {
	states [2]string
	since  time.Time
}

func (p *Provisioner) newManager(pool Pool) *manager {
	keys, maxTimeout := pool.Keys, time.Duration(pool.Spec().MaxTimeoutS)*time.Second
	return &manager{parent: p, cfg: pool, log: p.log.With("pool", pool.Name), unconfirmed: map[string]*skerryv1.PoolProblem{},
		scaler:   scaler{idleTimeout: keys.IdleTimeout.D(), lead: keys.Handover.D() + min(10*time.Minute, maxTimeout/4), backoff: 2 * p.cfg.Interval},
		patience: patience{submit: 4 * p.cfg.RequestTimeout, start: keys.StartTimeout.D()}}
}

// step reports the scheduler's jobs and acts on the response. Without a list of jobs it only reports.
func (m *manager) step(ctx context.Context, all []Job, listErr error) error {
	m.changed = false
	jobs := map[string]Job{}
	for _, job := range all {
		// If a script was submitted twice, the job that can hold the runner counts.
		if other, twice := jobs[job.Name]; !twice || other.Phase == Ended || other.Phase == Queued && job.active() {
			jobs[job.Name] = job
		}
	}
	if err := m.report(ctx, jobs, listErr); err != nil || listErr != nil {
		return err
	}
	m.cancelStrays(ctx, jobs)
	if ended, err := m.endLost(ctx, jobs); ended || err != nil {
		m.changed = ended
		return err // the next step plans with the new state
	}
	if m.closing {
		return m.endAll(ctx, jobs)
	}
	if ended, err := m.endOutdated(ctx, jobs); ended || err != nil {
		return err
	}
	plan := m.scaler.plan(m.pool, m.surplusSince, m.now)
	m.surplusSince = plan.surplusSince
	var errs []error
	for _, p := range plan.retire {
		errs = append(errs, m.end(ctx, p.Name, false, &skerryv1.PoolProblem{Reason: reasonIdle, Message: "it had no work"}))
	}
	for _, p := range plan.withdraw {
		if job := jobs[p.Name]; job.Phase == Queued && m.cancel(ctx, job) { // one that has started retires later
			errs = append(errs, m.end(ctx, p.Name, true, &skerryv1.PoolProblem{Reason: reasonNotNeeded, Message: "the demand ended while its job was queued"}))
		}
	}
	return errors.Join(append(errs, m.submit(ctx, plan.groups), m.submit(ctx, slices.Repeat([]uint32{1}, plan.submit)))...)
}

// has reports whether a pilot, or another of the job with its name, has not ended.
func (m *manager) has(pilot string) bool {
	return slices.ContainsFunc(m.pool.Pilots, func(p *skerryv1.Pilot) bool { return p.Name == pilot || p.Group == pilot })
}

// cancelStrays cancels the jobs of pilots that have ended, and prunes their records.
func (m *manager) cancelStrays(ctx context.Context, jobs map[string]Job) {
	for pilot, job := range jobs {
		if job.Pool != m.cfg.Name || !job.active() || m.has(pilot) {
			continue
		}
		// A pilot that was dismissed exits by itself, and the scheduler should record that as a success.
		if job.Phase == Queued || job.Phase != Ending && !m.exiting(pilot) {
			m.cancel(ctx, job)
		}
	}
	if m.now.Sub(m.pruned) > time.Hour {
		m.parent.site.Prune(m.cfg.Name, func(pilot string) bool { return m.has(pilot) || jobs[pilot].active() })
		m.pruned = m.now
	}
}

func (m *manager) exiting(pilot string) bool {
	return slices.ContainsFunc(m.pool.Ended, func(p *skerryv1.Pilot) bool {
		return jobName(p) == pilot && slices.Contains(ordinaryEnds, p.End.GetReason()) && m.now.Sub(p.Ended.AsTime()) < handoverGrace
	})
}

// endLost ends the pilots whose jobs cannot serve any more, and reports whether one was new.
func (m *manager) endLost(ctx context.Context, jobs map[string]Job) (ended bool, err error) {
	seen := map[string]sighting{}
	for _, p := range m.pool.Pilots {
		job := jobs[jobName(p)]
		now := sighting{[2]string{p.State, job.State}, m.now}
		if before := m.seen[p.Name]; before.states == now.states {
			now = before
		}
		seen[p.Name] = now
		if p.State == skerryv1.PilotPending && (job.Phase == Running || job.Phase == Ending) && m.now.Sub(now.since) < startWatch {
			m.changed = true
		}
		end := m.patience.fate(p, job, m.now.Sub(now.since))
		if end == nil && p.Group != "" && job.Phase == Running && p.State != skerryv1.PilotUp && m.parent.site.Exited(m.cfg.Name, p.Name) {
			end = exitOf(p, job)
		}
		if end == nil {
			continue
		}
		if reason := end.Reason.Reason; reason == reasonStartFailed || reason == reasonFailed {
			if words := lastWords(m.parent.site.LogTail(ctx, m.cfg.Name, p.Name)); words != "" {
				end.Reason.Message += ": " + words
			}
		}
		if m.closing && end.Gone && p.Workspaces > 0 {
			m.lost = append(m.lost, p.Name)
		}
		if p.End != nil {
			end.Reason = p.End
		}
		ended, err = ended || p.End == nil, errors.Join(err, m.end(ctx, p.Name, end.Gone, end.Reason))
	}
	m.seen = seen
	return ended, err
}

// endOutdated cancels the queued and blocked jobs of an earlier configuration, and reports whether it found one.
func (m *manager) endOutdated(ctx context.Context, jobs map[string]Job) (ended bool, err error) {
	for _, p := range m.pool.Pilots {
		job := jobs[p.Name]
		waits := job.Phase == Queued || job.Obstacle != nil
		if p.State == skerryv1.PilotPending && waits && m.parent.site.Outdated(m.cfg.Name, pilotsOfJob(m.pool, p)) && m.cancel(ctx, job) {
			why := &skerryv1.PoolProblem{Reason: reasonOutdated, Message: "the pool's configuration changed while its job was queued"}
			ended, err = true, errors.Join(err, m.end(ctx, p.Name, true, why))
		}
	}
	return ended, err
}

func (m *manager) end(ctx context.Context, pilot string, gone bool, why *skerryv1.PoolProblem) error {
	m.log.Debug("ending pilot", "pilot", pilot, "reason", why.Reason, "message", why.Message)
	_, err := m.parent.api.EndPilot(ctx, connect.NewRequest(&skerryv1.EndPilotRequest{Pilot: pilot, Gone: gone, Reason: why}))
	if problem.Of(err).GetReason() == problem.NotFound { // it has left meanwhile
		return nil
	}
	return err
}

func (m *manager) cancel(ctx context.Context, job Job) bool {
	m.log.Info("cancelling job", "pilot", job.Name, "job", job.ID)
	err := m.parent.site.Cancel(ctx, job.ID)
	if err != nil {
		m.log.Warn("job not cancelled", "job", job.ID, "error", err)
	}
	return err == nil
}

// submit starts a job of each size, and stops at the first failure.
func (m *manager) submit(ctx context.Context, sizes []uint32) error {
	for _, nodes := range sizes {
		pilots, err := m.create(ctx, nodes)
		if err != nil {
			return err
		}
		singles, groups := m.scaler.streaks(m.pool, m.now)
		pilots[0].Avoid = slices.Concat(singles, groups).nodes()
		// A stop waits for the scheduler, so that no pilot is left without its job.
		id, err := m.parent.site.Submit(context.WithoutCancel(ctx), m.cfg.Name, pilots)
		if failure, ok := errors.AsType[*batch.Error](err); ok && failure.Uncertain {
			m.unconfirmed[pilots[0].Name] = problemOf(err)
			return nil
		} else if err != nil {
			m.changed = true
			return m.end(ctx, pilots[0].Name, true, problemOf(err))
		}
		m.changed = true
		m.log.Info("submitted pilot", "pilot", pilots[0].Name, "job", id, "nodes", nodes)
	}
	return nil
}

// create records the pilots of one job. The job has the first one's name.
func (m *manager) create(ctx context.Context, nodes uint32) (pilots []Pilot, err error) {
	res, err := m.parent.api.CreatePilot(ctx, connect.NewRequest(&skerryv1.CreatePilotRequest{Pool: m.cfg.Name, Nodes: nodes}))
	if err != nil {
		return nil, err
	}
	for _, created := range append([]*skerryv1.CreatePilotResponse{res.Msg}, res.Msg.Others...) {
		pilots = append(pilots, Pilot{Name: created.Pilot.Name, JoinToken: created.JoinToken})
		if m.pool != nil {
			m.pool.Pilots = append(m.pool.Pilots, created.Pilot)
		}
	}
	return pilots, nil
}

package provision

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// report calls the coordinator again if its response changes the pool's problem, which waiting users see.
func (m *manager) report(ctx context.Context, jobs map[string]Job, listErr error) error {
	err := m.reportOnce(ctx, jobs, listErr)
	if err != nil || proto.Equal(m.problem(jobs, listErr), m.reported) {
		return err
	}
	return m.reportOnce(ctx, jobs, listErr)
}

func (m *manager) reportOnce(ctx context.Context, jobs map[string]Job, listErr error) error {
	req := &skerryv1.UpdatePoolRequest{Spec: m.cfg.Spec(), Provisioner: m.parent.cfg.ID, Jobs: map[string]*skerryv1.PilotJob{}}
	if m.pool == nil { // learn the pilots first
		res, err := m.parent.update(ctx, req)
		if err != nil {
			return err
		}
		m.pool, m.scaler.since = res.Msg.Pool, res.Msg.Pool.ProvisionerSeen.AsTime()
		m.log.Info("managing pool", "pilots", len(m.pool.Pilots))
	}
	req.Problem = m.problem(jobs, listErr)
	m.reported = req.Problem
	for _, p := range slices.Concat(m.pool.Pilots, m.pool.Ended) {
		if job, ok := jobs[jobName(p)]; ok {
			req.Jobs[p.Name] = &skerryv1.PilotJob{Id: job.ID, State: job.State, Reason: job.Reason, Node: job.Node}
		}
	}
	res, err := m.parent.update(ctx, req)
	if err != nil {
		return err
	}
	if reason := req.Problem.GetReason(); reason != m.pool.Problem.GetReason() && reason != "" {
		m.log.Warn("pool has a problem", "reason", reason, "message", req.Problem.Message)
	}
	for _, p := range res.Msg.Pool.Ended {
		if slices.ContainsFunc(m.pool.Pilots, func(q *skerryv1.Pilot) bool { return q.Name == p.Name }) {
			m.log.Info("pilot ended", "pilot", p.Name, "reason", p.End.GetReason(), "message", p.End.GetMessage())
		}
	}
	res.Msg.Pool.Ended = withEarlier(res.Msg.Pool.Ended, m.pool.Ended)
	m.pool, m.now = res.Msg.Pool, res.Msg.Pool.ProvisionerSeen.AsTime()
	return nil
}

// problem returns why the pool cannot grow, or nil.
func (m *manager) problem(jobs map[string]Job, listErr error) *skerryv1.PoolProblem {
	if listErr != nil {
		return problemOf(listErr)
	}
	for pilot, cause := range m.unconfirmed {
		if _, found := jobs[pilot]; !found && m.has(pilot) {
			return cause
		}
		delete(m.unconfirmed, pilot)
	}
	for _, p := range m.pool.Pilots {
		if obstacle := jobs[p.Name].Obstacle; obstacle != nil {
			return problemOf(obstacle)
		}
	}
	singles, groups := m.scaler.streaks(m.pool, m.now)
	for _, failed := range []streak{singles, groups} {
		if len(failed) > 0 {
			return failed.problem(m.now)
		}
	}
	return nil
}

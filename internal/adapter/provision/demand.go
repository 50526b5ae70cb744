package provision

import (
	"context"
	"slices"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// demandPoll is how often the coordinator is asked between two lists of jobs.
	demandPoll = 500 * time.Millisecond
	// firstLook is how soon the step after a change reports its outcome.
	firstLook = 3 * time.Second
	// startWatch is how long steps stay that frequent while a job runs without its pilot.
	startWatch = 30 * time.Second
)

// awaitStep waits until next, or until new work needs a job. It returns false when ctx ends.
func awaitStep(ctx context.Context, pools []*manager, next time.Time) bool {
	if time.Until(next) > firstLook && slices.ContainsFunc(pools, func(m *manager) bool { return m.changed }) {
		next = time.Now().Add(firstLook)
	}
	for wait := demandPoll; time.Until(next) > wait; {
		if !pause.For(ctx, wait) {
			return false
		}
		began := time.Now()
		if slices.ContainsFunc(pools, func(m *manager) bool { return m.mustGrow(ctx) }) {
			return true
		}
		wait = max(demandPoll, 20*time.Since(began)) // large pools are asked less often
	}
	return pause.For(ctx, time.Until(next))
}

// mustGrow reports whether demand has risen since the last step, and the pool can meet it.
func (m *manager) mustGrow(ctx context.Context) bool {
	if m.pool == nil || m.reported != nil {
		return false
	}
	res, err := m.parent.update(ctx, &skerryv1.UpdatePoolRequest{Spec: m.cfg.Spec(), Provisioner: m.parent.cfg.ID})
	if err != nil {
		return false // the next step reports it
	}
	now := res.Msg.Pool
	if now.Demand <= m.pool.Demand && len(now.GangDemand) <= len(m.pool.GangDemand) {
		return false
	}
	plan := m.scaler.plan(now, m.surplusSince, now.ProvisionerSeen.AsTime())
	return plan.submit > 0 || len(plan.groups) > 0
}

package provision

import (
	"cmp"
	"slices"
	"time"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxBackoff = 5 * time.Minute
	// maxSubmissions per step spread a burst, and keep one pool from delaying the others.
	maxSubmissions = 20
)

// scaler decides a pool's size. It has no state.
type scaler struct {
	idleTimeout time.Duration
	// lead is how long before its end a pilot gets a successor.
	lead time.Duration
	// backoff is the delay after one failure. Each further one doubles it.
	backoff time.Duration
	// since hides earlier failures, which a changed configuration may have fixed.
	since time.Time
}

type plan struct {
	// submit counts jobs of one node, and groups has the sizes of the others.
	submit int
	groups []uint32
	// retire are idle pilots, and withdraw pending ones. A group is there with one pilot.
	retire, withdraw []*skerryv1.Pilot
	// surplusSince is when more pilots became pending than are needed. It is the input of the next step.
	surplusSince time.Time
}

// census sorts the pilots that can serve now or later.
type census struct {
	pending []*skerryv1.Pilot
	// idle and lasting count only pilots that are not near their end.
	idle    []*skerryv1.Pilot
	lasting int
	// Pilots near their end.
	endingIdle []*skerryv1.Pilot
	endingBusy int
}

func (s scaler) count(pilots []*skerryv1.Pilot, now time.Time) (c census) {
	for _, p := range pilots {
		ending, idle := p.Expires != nil && p.Expires.AsTime().Sub(now) < s.lead, p.IdleSince != nil
		switch {
		case p.State == skerryv1.PilotPending:
			c.pending = append(c.pending, p)
		case p.State == skerryv1.PilotLeaving:
		case ending && idle:
			c.endingIdle = append(c.endingIdle, p)
		case ending:
			c.endingBusy++
		case idle:
			c.idle, c.lasting = append(c.idle, p), c.lasting+1
		default: // one that is down counts too, because it usually reconnects
			c.lasting++
		}
	}
	return c
}

// plan grows a pool immediately, and shrinks it only after idleTimeout without need.
// Groups come first, and single pilots get what they leave.
func (s scaler) plan(pool *skerryv1.Pool, surplusSince, now time.Time) plan {
	groups, taken, room := s.planGroups(pool, surplusSince, now)
	singles, _, _ := split(pool)
	out := s.planSingles(singles, max(0, int(pool.Spec.MaxPilots)-taken), surplusSince, now)
	return plan{submit: min(out.submit, max(0, room)), groups: groups.groups, retire: append(out.retire, groups.retire...),
		withdraw: slices.Concat(out.withdraw, groups.withdraw), surplusSince: cmp.Or(out.surplusSince, groups.surplusSince)}
}

// allowance is how many jobs one step may submit. After a failure, one is tried at a time.
func (s scaler) allowance(pool *skerryv1.Pool, pending int, now time.Time) int {
	switch failures := s.failures(pool, now); {
	case len(failures) == 0:
		return maxSubmissions
	case pending > 0 || now.Before(failures.retryAt(s.backoff)):
		return 0
	}
	return 1
}

func (s scaler) planSingles(pool *skerryv1.Pool, most int, surplusSince, now time.Time) (out plan) {
	c, least := s.count(pool.Pilots, now), min(int(pool.Spec.MinPilots), most)
	needed := max(least-c.lasting, int(pool.Demand)+max(0, c.endingBusy-len(c.idle)))
	needed = max(0, min(needed, most-c.lasting))
	out.submit = max(0, min(needed-len(c.pending), s.allowance(pool, len(c.pending), now)))
	if len(c.pending) > needed {
		out.surplusSince = cmp.Or(surplusSince, now)
		if now.Sub(out.surplusSince) >= s.idleTimeout || c.lasting+len(c.pending) > most {
			out.withdraw = c.pending[needed:] // the oldest keep their place in the queue
		}
	}
	out.retire = s.retire(c, least, most, now)
	return out
}

// retire keeps the minimum, and a successor for each busy pilot near its end.
func (s scaler) retire(c census, least, most int, now time.Time) (out []*skerryv1.Pilot) {
	expired := func(p *skerryv1.Pilot) bool { return now.Sub(p.IdleSince.AsTime()) >= s.idleTimeout }
	for _, p := range c.endingIdle {
		if c.lasting >= least && expired(p) {
			out = append(out, p)
		}
	}
	lasting, spare := c.lasting, len(c.idle)-c.endingBusy
	for _, p := range c.idle {
		if lasting > most || lasting > least && spare > 0 && expired(p) {
			out, lasting, spare = append(out, p), lasting-1, spare-1
		}
	}
	return out
}

// ordinaryEnds do not suggest that the next pilot will fail.
var ordinaryEnds = []string{reasonIdle, reasonNotNeeded, reasonOutdated, batch.TimeLimit, batch.Cancelled, batch.Preempted, batch.Requeued, batch.NodeFailure, batch.Terminated,
	skerryv1.PilotReplaced, skerryv1.PilotRemoved, skerryv1.PilotShutdown}

// failures returns the pilots that failed in a row, newest first. A later pilot that
// came up, or a quiet period, clears them.
func (s scaler) failures(pool *skerryv1.Pool, now time.Time) (failed streak) {
	since := s.since
	for _, p := range pool.Pilots {
		if p.Expires != nil && p.Created.AsTime().After(since) {
			since = p.Created.AsTime()
		}
	}
	for _, p := range pool.Ended {
		if p.Ended.AsTime().Before(since) || slices.Contains(ordinaryEnds, p.End.GetReason()) {
			break
		}
		failed = append(failed, p)
	}
	if len(failed) > 0 && now.Sub(failed[0].Ended.AsTime()) > failed.longPause()+3*maxBackoff {
		return nil
	}
	return failed
}

// streaks returns the failures of a pool's single pilots, and those of its groups.
func (s scaler) streaks(pool *skerryv1.Pool, now time.Time) (ofSingles, ofGroups streak) {
	singles, groups, _ := split(pool)
	return s.failures(singles, now), s.failures(groups, now)
}

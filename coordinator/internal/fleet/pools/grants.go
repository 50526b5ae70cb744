package pools

import (
	"cmp"
	"context"
	"math"
	"slices"

	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/telemetry/waitreason"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func (v *visitor) leastBusy(runners []string) string {
	load := func(name string) uint32 {
		if l := v.links.Get(name); l != nil {
			return l.Running.Load() + l.Queued.Load()
		}
		return math.MaxUint32
	}
	return slices.MinFunc(runners, func(a, b string) int { return cmp.Compare(load(a), load(b)) })
}

// begin uses a request's grant. It reports whether a job has taken the entry over.
func (v *visitor) begin(ctx context.Context, l *visitLine, e *entry, r *schedule.Request) bool {
	ws, s := l.ws, l.stay
	to := v.leastBusy(r.Runners[slices.IndexFunc(r.Runners, func(tier []string) bool { return len(tier) > 0 })])
	if r.Chips > 0 {
		granted := v.chips.Decision(e.GetId()).Runners
		if granted == nil || !slices.Contains(slices.Concat(r.Runners...), granted[0]) {
			return false
		}
		to = granted[0]
	}
	if to != state.HomeOf(ws) && !slices.Contains(v.choicesOf(ws, e, 0).visits, to) {
		return false
	}
	hasImage := v.supplyImage(ctx, ws, e, to)
	if !hasImage {
		return false
	}
	if to != ws.GetRunner() {
		e.obstacle = wait{waitreason.Workspace, "its workspace to arrive on " + to}
		if !s.ready(to) {
			v.copyAhead(ctx, ws, s, to)
			return false
		}
	}
	// The grant is kept during the pause after a failed job. A withdrawn one would be made again, and wake this round without end.
	if !v.jobs.mayStart(ws.GetId()) {
		return false
	}
	if r.Chips > 0 {
		taken := v.chips.Take(e.GetId())
		if taken.Runners == nil {
			return false
		}
	}
	v.jobs.start(ctx, ws.GetId(), func() error { return v.run(ctx, ws, s, e, to, r.Chips > 0) })
	return true
}

// run moves a workspace if necessary, and sends a command there unless its chips have gone to others meanwhile.
func (v *visitor) run(ctx context.Context, ws *raftlogv1.Workspace, s *stay, e *entry, to string, promised bool) (err error) {
	if to != state.HomeOf(ws) {
		to, err = v.admitAtHome(ctx, ws, s, e, to)
		ws = v.store.Read().Workspace(ws.GetId())
	}
	if lacksRoom(err) {
		v.chips.Withdraw(e.GetId())
		return v.queue.refuse(ctx, e, waiting, err)
	}
	if err == nil && to != ws.GetRunner() {
		err = v.move(ctx, ws, s, to)
		ws = v.store.Read().Workspace(ws.GetId())
	}
	hasItsChips := !promised || v.chips.Promised(e.GetId())
	if err == nil && ws.GetRunner() == to && hasItsChips {
		err = v.dispatcher.send(ctx, e, ws)
	}
	v.queue.mu.Lock()
	defer v.queue.mu.Unlock()
	s.setUse(nil)
	if e.phase != waiting {
		s.inUse = false
	}
	if err != nil || e.phase == waiting || e.refusal != nil {
		v.chips.Withdraw(e.GetId())
	}
	if e.misfits[to] {
		return nil // the next runner need not wait for this one's retry
	}
	return err
}

package pools

import (
	"context"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Draining counts what a permanent runner's drain waits for besides its own executions: the held ones
// that have not started, and the workspaces that visit it or are still leaving it. elsewhere counts the held executions that
// the drain does not wait for. A reason says that the deadline has passed. Draining then cancels the
// held executions that only this runner could run, and no longer waits for the others.
func (r *Executions) Draining(ctx context.Context, runner, reason string) (left, elsewhere, cancelled uint32, err error) {
	if !r.queue.holds(runner) {
		return 0, 0, 0, nil
	}
	past := reason != ""
	stranded := func(e *entry) bool { return past && e.storage == runner && r.visitor.needsHolder(e) }
	if cancelled, err = r.cancel(ctx, runner, stranded, ending.Drain, reason); err != nil {
		return 0, 0, cancelled, err
	}
	for _, ws := range r.store.Read().Visitors() {
		left += count(ws.GetRunner() == runner && r.links.Get(ws.GetVisitHome()) != nil)
	}
	for _, ws := range routing.LeavingFrom(r.store.Read(), runner) {
		left += count(ws.GetRestore().GetVisit() && r.links.Get(ws.GetRunner()) != nil)
	}
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	for _, e := range r.queue.entries {
		if e.storage != runner {
			continue
		}
		runs := e.phase == sent
		mayStartHere := e.phase == changing || !past
		if mayStartHere && !runs {
			left++
		} else {
			elsewhere++
		}
	}
	return left, elsewhere, cancelled, nil
}

// NeedsHome reports whether a workspace has, or may have, a waiting command that only its home could run. A migration waits for that.
func (r *Executions) NeedsHome(ws *raftlogv1.Workspace) bool {
	view, home := r.store.Read(), state.HomeOf(ws)
	away := r.links.Get(home) == nil
	record := view.Runner(home)
	mayRestart := record.GetState() == skerryv1.RunnerUp || links.MayBeRestarting(record, record.GetDrain(), r.store.Now())
	staysAway := away && !mayRestart
	if view.PoolRunner(home) || staysAway {
		return false
	}
	mayHold := away || r.queue.holds(home)
	if mayHold && !r.queue.hasRead(home) {
		return true
	}
	r.queue.mu.Lock()
	defer r.queue.mu.Unlock()
	for _, e := range r.queue.entries {
		if e.GetWorkspace() == ws.GetId() && e.phase != sent && r.visitor.needsHome(ws, e, 0) {
			return true
		}
	}
	return false
}

// needsHome reports whether a command would lose the only runner that is known to fit, if its workspace were migrated.
// The choices are at most so old. It needs mu.
func (v *visitor) needsHome(ws *raftlogv1.Workspace, e *entry, life time.Duration) bool {
	if e.storage != state.HomeOf(ws) {
		return false
	}
	c := v.choicesOf(ws, e, life)
	homeFits := c.home || c.awaitsHome
	onlyHomeFits := homeFits && len(c.visits) == 0
	return onlyHomeFits || e.GetRunner() == e.storage
}

// awaitsMigration reports whether a drain is about to give a line's workspace another home, so that it should begin no visit.
// That is not so before the commands that need its present home, because they may follow one that needs a visit. It needs mu.
func (v *visitor) awaitsMigration(view state.Reader, l *visitLine) bool {
	needsHome := func(e *entry) bool { return v.needsHome(l.ws, e, choicesLife) }
	return routing.Migrating(view.Runner(state.HomeOf(l.ws))) && !slices.ContainsFunc(l.waiting, needsHome)
}

// needsHolder reports whether only the runner that holds a command could run it. It needs mu.
func (v *visitor) needsHolder(e *entry) bool {
	ws := v.store.Read().Workspace(e.GetWorkspace())
	if ws == nil || e.GetRunner() == e.storage {
		return true
	}
	if state.HomeOf(ws) != e.storage { // a migration has given the workspace another home
		return false
	}
	c := v.choicesOf(ws, e, 0)
	return len(c.visits) == 0 && !c.later
}

// closedByDrain reports whether a runner starts none of the commands that it holds, because the deadline of its drain has passed.
func closedByDrain(r *raftlogv1.Runner, now time.Time) bool {
	drain := r.GetDrain()
	return drain != nil && !drain.GetLeaveRunning() && !now.Before(drain.GetDeadline().AsTime())
}

package pools

import (
	"slices"

	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/telemetry/waitreason"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// precedence keeps a workspace's later commands from starving an overdue one that may need a move.
// A reservation of chips cannot do that, because any command that starts keeps the workspace where it is.
type precedence struct {
	request *schedule.Request
	// runsHere says that the workspace's runner could run the overdue command.
	runsHere bool
	// chipsWait says that another runner's chips are ready for it, so that only the move is missing.
	chipsWait bool
}

// precedenceOf returns nil unless an entry is overdue, and the end of the workspace's commands would let it move. r has been offered.
func (v *visitor) precedenceOf(l *visitLine, e *entry, r *schedule.Request) *precedence {
	if !r.Overdue(v.store.Now()) || v.fixedAnchor(l.ws) != "" {
		return nil
	}
	c, here := v.recentChoices(l.ws, e), l.ws.GetRunner()
	eligible := slices.Clone(c.visits)
	if c.home {
		eligible = append(eligible, state.HomeOf(l.ws))
	}
	others := slices.DeleteFunc(slices.Clone(eligible), func(name string) bool { return name == here || l.stay.failure(name) != nil })
	if c.none() || len(others) == 0 {
		return nil
	}
	p := &precedence{request: r, runsHere: slices.Contains(eligible, here)}
	freeElsewhere := func() bool { return v.countFree(others, e) > 0 && v.countFree(c.peers, e) >= e.GetNodes() }
	switch d := v.chips.Decision(e.GetId()); {
	case r.Chips == 0:
	case d.Runners != nil:
		p.chipsWait = d.Runners[0] != here
	case p.runsHere:
		// The decision is about this runner alone while the workspace is in use.
		blockedByOthers := d.Obstacle != schedule.NoObstacle || v.lacksChips(here, e)
		p.chipsWait = blockedByOthers && freeElsewhere()
	case d.Reserved == nil && d.Obstacle == schedule.NoObstacle:
		// It gets no grant while the workspace is in use.
		p.chipsWait = freeElsewhere()
	}
	return p
}

// lacksChips reports whether a runner would still have too few free chips for an entry after the end of its agent's own leases.
func (v *visitor) lacksChips(runner string, e *entry) bool {
	report := v.finder.hostOf(fit.Runner{Name: runner}).Scheduling
	var usable, held uint32
	for _, group := range report.GetChips() {
		usable += group.GetUsable()
	}
	for _, claim := range report.GetClaims() {
		if claim.GetAgent() != e.GetAgent() && !claim.GetWaiting() {
			held += claim.GetCount()
		}
	}
	return usable < held+e.GetNpus()
}

// countFree counts the runners that report an entry's chips as free.
func (v *visitor) countFree(runners []string, e *entry) (n uint32) {
	enough := func(group *skerryv1.ChipGroup) bool { return group.GetFree() >= e.GetNpus() }
	for _, name := range runners {
		if l := v.links.Get(name); l != nil {
			n += count(slices.ContainsFunc(l.Inventory().Scheduling.GetChips(), enough))
		}
	}
	return n
}

// holdsBack reports whether a later command must wait. p may be nil.
//
// A command without chips waits only while chips are ready, so that the workspace stays usable during a long wait for them.
// A join never waits, so that an agent can always reach the commands that keep the workspace in use.
func (p *precedence) holdsBack(later *skerryv1.Held, r *schedule.Request) bool {
	switch {
	case p == nil || later.GetJoins() || !p.request.Precedes(r):
		return false
	case p.chipsWait:
		return true
	case later.GetNpus() == 0:
		return false
	}
	// The scheduler itself keeps the order of requests that fit the same runner equally well.
	smaller := r.Chips < p.request.Chips || max(r.Nodes, 1) < p.request.Nodes
	return smaller || !p.runsHere
}

func (p *precedence) describe() wait {
	return wait{waitreason.Workspace, "execution " + p.request.ID + ", which has waited longer than npu.reserve_after, and can move the workspace only while " +
		"no command runs in it; to go first, cancel that execution, or repeat this command with join"}
}

package gangs

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/schedule"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
)

// unstarted returns the gangs that could be placed, in the cluster's order. It needs mu.
func (d *Director) unstarted() (requests []*schedule.Request, gangs map[*schedule.Request]*gang) {
	gangs = map[*schedule.Request]*gang{}
	for _, g := range d.gangs {
		s := g.state
		if g.over != notOver || s.GetSnapshot() == "" || s.GetStarted() || s.GetStop() != "" {
			continue
		}
		need := proto.CloneOf(s.GetNeed())
		need.Id, need.Agent = g.id, s.GetAgent()
		id, _ := ids.Parse(ids.Execution, g.id) // an invalid one is old
		r := d.chips.RequestOf(need, id.Time(), g.head)
		requests, gangs[r] = append(requests, r), g
	}
	d.chips.Order(requests)
	return requests, gangs
}

// scheduled reports whether a gang gets its chips from the scheduler. That needs the leases of all its
// possible runners. A pool has granted those of pilots, and older runners reserve chips in their own queues.
func (d *Director) scheduled(view state.Reader, c claim) bool {
	unknown := func(name string) bool {
		l := d.Links.Get(name)
		return l == nil || l.IsPilot || l.Inventory().Scheduling == nil
	}
	return c.npus > 0 && scheduler.KnowsVisits(view) && !unknown(c.head) && !slices.ContainsFunc(c.candidates, unknown)
}

// takeGrant limits a claim to the runners that the scheduler has promised. It reports false if the gang waits for those.
func (d *Director) takeGrant(g *gang, c *claim, r *schedule.Request) bool {
	c.reserves = g.queues
	if c.ranks != nil {
		return true
	}
	r.Runners, r.Others = [][]string{{c.head}}, c.candidates
	granted := d.chips.Take(g.id)
	foreign := func(name string) bool { return !slices.Contains(c.candidates, name) }
	if granted.Runners == nil || granted.Runners[0] != c.head || slices.ContainsFunc(granted.Runners[1:], foreign) {
		c.reserves, c.denied = false, scheduler.Describe(granted, c.npus, uint32(c.size), []string{c.head})
		c.reserved = granted.Reserved != nil
		return false
	}
	g.queues = granted.Busy
	c.reserves, c.candidates = granted.Busy, granted.Runners[1:]
	return true
}

package pools

import (
	"cmp"
	"slices"
)

// job names the batch job of a pilot.
func (m *machine) job() string { return cmp.Or(m.group, m.Name) }

// byJob collects the pilots of each job, and keeps their order.
func byJob(pilots []*machine) (jobs [][]*machine) {
	index := map[string]int{}
	for _, m := range pilots {
		i, known := index[m.job()]
		if !known {
			i, index[m.job()], jobs = len(jobs), len(jobs), append(jobs, nil)
		}
		jobs[i] = append(jobs[i], m)
	}
	return jobs
}

// load is 0 for a job whose pilots all accept work and have none.
func load(job []*machine) uint32 {
	sum := count(len(job) < int(job[0].Nodes))
	for _, m := range job {
		sum += max(m.used.slots, count(m.occupied))
	}
	return sum
}

func takeAll(pilots []*machine, n need) {
	for _, m := range pilots {
		m.take(n.Held)
	}
}

// serveGang gives a gang pilots of one job, and returns that of rank 0.
func (p *planner) serveGang(c claim, able []*machine) outcome {
	groups := slices.DeleteFunc(byJob(able), func(g []*machine) bool { return len(g) < int(c.GetNodes()) })
	if chosen := chooseGroup(c, groups); chosen != nil {
		takeAll(chosen, c.need)
		return outcome{pilot: chosen[0].Name}
	}
	pool := p.poolFor(c.need)
	if !c.busy {
		p.provide(c.need, pool, groups)
	}
	switch {
	case pool != nil:
		return outcome{pool: pool.pool}
	case len(groups) > 0:
		return outcome{pool: groups[0][0].pool}
	}
	return outcome{}
}

// chooseGroup prefers the group that has the workspace, and then the smallest. Rank 0 is first.
func chooseGroup(c claim, groups [][]*machine) (best []*machine) {
	nodes, size := int(c.GetNodes()), 0
	for _, g := range groups {
		order := func(m *machine) []uint32 {
			return []uint32{count(!c.busy || m.Name != c.on), count(!m.hasRoom(c.need)), count(m.Name != c.on)}
		}
		chosen := slices.SortedStableFunc(slices.Values(g), func(a, b *machine) int { return slices.Compare(order(a), order(b)) })[:nodes]
		switch fits := chosen[nodes-1].hasRoom(c.need); {
		case chosen[0].Name == c.on && (c.busy || fits):
			return chosen
		case !c.busy && fits && (best == nil || len(g) < size):
			best, size = chosen, len(g)
		}
	}
	return best
}

// provide plans a job for a gang. If the pool is too full for that, it keeps later claims
// from what the gang waits for: one of groups, which are large enough, or else vacancies.
// o is nil if no pool can start such a job.
func (p *planner) provide(n need, o *offer, groups [][]*machine) {
	nodes := int(n.GetNodes())
	planned := slices.DeleteFunc(slices.Clone(p.plannedGroups), func(g []*machine) bool { return g[0].lacks(n) != "" })
	if chosen := chooseGroup(claim{need: n}, planned); chosen != nil {
		takeAll(chosen, n)
		return
	}
	var inTheWay [][]*machine
	if o != nil {
		if p.vacant(o) >= nodes {
			p.planGroup(o, n)
			return
		}
		inTheWay = p.inTheWay(o, nodes)
	}
	idle := len(inTheWay) > 0 && load(inTheWay[len(inTheWay)-1]) == 0
	if groups = append(groups, planned...); len(groups) > 0 && !idle {
		takeAll(groups[0][:nodes], n)
		return
	}
	if o == nil {
		return
	}
	p.reserved[o.pool] = true
	// None ends before all are idle, or the provisioner would replace it to keep the pool's minimum.
	for _, job := range inTheWay {
		p.pilots = slices.DeleteFunc(p.pilots, func(m *machine) bool { return m.job() == job[0].job() })
		if idle {
			p.replace = append(p.replace, job[0].Name)
		}
	}
}

func (p *planner) planGroup(o *offer, n need) {
	group := make([]*machine, n.GetNodes())
	for i := range group {
		group[i] = new(o.machine)
		group[i].Nodes = n.GetNodes()
	}
	takeAll(group, n)
	o.vacancies -= len(group)
	p.plannedGroups, p.gangDemand[o.pool] = append(p.plannedGroups, group), append(p.gangDemand[o.pool], n.GetNodes())
}

// inTheWay returns the least busy jobs whose end gives a pool this many vacancies, with the
// busiest last. It returns nil while earlier claims wait for too much of the pool.
func (p *planner) inTheWay(o *offer, nodes int) [][]*machine {
	if p.reserved[o.pool] {
		return nil
	}
	jobs := byJob(slices.DeleteFunc(slices.Clone(p.pilots), func(m *machine) bool { return m.pool != o.pool }))
	slices.SortStableFunc(jobs, func(a, b []*machine) int { return cmp.Compare(load(a), load(b)) })
	vacant := p.vacant(o)
	for i, job := range jobs {
		if vacant += len(job); vacant >= nodes {
			return jobs[:i+1]
		}
	}
	return nil
}

package pools

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/fleet/fit"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// amount is what work takes of a pilot, or what a pilot has. A pilot's 0 CPUs or bytes
// mean that it has no known limit.
type amount struct {
	slots, npus uint32
	cpus        float64
	memory      uint64
}

func amountOf(h *skerryv1.Held) amount { return amount{1, h.GetNpus(), h.GetCpus(), h.GetMemory()} }

func (a amount) plus(b amount) amount {
	return amount{a.slots + b.slots, a.npus + b.npus, a.cpus + b.cpus, a.memory + b.memory}
}

func (a amount) within(size amount) bool {
	return a.slots <= size.slots && a.npus <= size.npus && (size.cpus == 0 || a.cpus <= size.cpus) && (size.memory == 0 || a.memory <= size.memory)
}

func (a amount) devices() map[string]fit.Devices {
	return map[string]fit.Devices{skerryv1.DeviceNPU: {Count: a.npus}}
}

// machine is a pilot that accepts work, or one that a pool could start.
type machine struct {
	fit.Host
	pool string
	// group names its job, if that has several nodes.
	group      string
	size, used amount
	// occupied: it has work that used may not show, such as an instance.
	occupied bool
	// commands counts the running and queued ones in its last report.
	commands uint32
}

// machineOf describes a new pilot of a pool.
func machineOf(spec *skerryv1.PoolSpec) machine {
	size := amount{max(spec.GetSlots(), 1), spec.GetNpus(), spec.GetCpus(), spec.GetMemory()}
	labels := map[string]string{}
	maps.Copy(labels, spec.GetLabels())
	labels[skerryv1.LabelPool] = spec.GetName()
	runner := fit.Runner{Name: pilotName(spec.GetName(), "0000000000"), Labels: labels, Volumes: spec.GetVolumes(), Devices: size.devices(),
		Capacity: &skerryv1.Capacity{MaxCpus: size.cpus, MaxMemory: size.memory}}
	host := fit.Host{Runner: runner, Projects: spec.GetProjects(), Nodes: min(spec.GetMaxNodes(), spec.GetMaxPilots()), Longest: time.Duration(spec.GetMaxTimeoutS()) * time.Second}
	return machine{Host: host, pool: spec.GetName(), size: size}
}

// need is a request with the runner scope of its token.
type need struct {
	*skerryv1.Held
	work *fit.Work
}

func needOf(h *skerryv1.Held, scope []string) need { return need{h, fit.WorkOf(h, scope)} }

// of sets the project whose request it is.
func (n need) of(project string) need {
	n.work.Project = project
	return n
}

// lacks returns why m could not serve n even if it were idle, or "".
func (m *machine) lacks(n need) fit.Reason { return fit.Pool.Failed(&m.Host, n.work).Reason }

// explain is lacks as a message, with m's limits so that the caller can request less.
func (m *machine) explain(n need) string { return fit.Pool.Reject(&m.Host, n.work).Message }

func (m *machine) hasRoom(n need) bool { return m.used.plus(amountOf(n.Held)).within(m.size) }

func (m *machine) take(h *skerryv1.Held) { m.used = m.used.plus(amountOf(h)) }

// offer is a pool as the planner sees it.
type offer struct {
	machine
	// vacancies is how many more pilots can be up.
	vacancies int
	troubled  bool
}

// claim is the next request of a workspace.
type claim struct {
	need
	// on is the pilot that has the workspace. If busy, it cannot leave.
	on   string
	busy bool
	// fresh: it needs a new pilot.
	fresh bool
}

// outcome has the pilot for a claim, or else the pool that it waits for. With neither,
// nothing can serve it.
type outcome struct{ pilot, pool string }

// changes are what a plan needs of the pools. The maps are by pool.
type changes struct {
	// demand counts single pilots, and gangDemand has the sizes of jobs for gangs.
	demand     map[string]int
	gangDemand map[string][]uint32
	// reserved: a gang waits until the pool has enough vacancies, so no later claim gets one.
	reserved map[string]bool
	// replace are idle pilots that must end to make room for a gang.
	replace []string
}

// plan serves claims in order. It adds to the pilots' use, and returns which further
// pilots the pools need. It is a pure function.
func plan(claims []claim, pilots []*machine, pools []offer) (outcomes []outcome, _ changes) {
	p := planner{pilots: slices.Clone(pilots), pools: slices.Clone(pools), planned: map[string][]*machine{},
		changes: changes{demand: map[string]int{}, gangDemand: map[string][]uint32{}, reserved: map[string]bool{}}}
	for _, c := range claims {
		outcomes = append(outcomes, p.serve(c))
	}
	for pool, planned := range p.planned {
		p.demand[pool] = len(planned)
	}
	return outcomes, p.changes
}

type planner struct {
	pilots  []*machine
	pools   []offer
	planned map[string][]*machine
	// plannedGroups have the pilots of gangDemand.
	plannedGroups [][]*machine
	changes
}

func (p *planner) serve(c claim) outcome {
	able := slices.DeleteFunc(slices.Clone(p.pilots), func(m *machine) bool { return c.fresh || m.lacks(c.need) != "" })
	if c.GetNodes() > 1 {
		return p.serveGang(c, able)
	}
	if m := choose(c, able); m != nil {
		m.take(c.Held)
		return outcome{pilot: m.Name}
	}
	pool := p.poolFor(c.need)
	// A pilot that started for a busy workspace would be idle.
	if !c.busy && (pool == nil || !p.grow(pool, c.need)) && len(able) > 0 {
		// No pilot will start for it, so later claims must not take what becomes free.
		able[0].take(c.Held)
	}
	switch {
	case pool != nil:
		return outcome{pool: pool.pool}
	case len(able) > 0:
		return outcome{pool: able[0].pool}
	}
	return outcome{}
}

// choose prefers the workspace's own pilot, and then fills small and busy ones first,
// so that the others can become idle and end.
func choose(c claim, able []*machine) (best *machine) {
	for _, m := range able {
		switch {
		case m.Name == c.on && (c.busy || m.hasRoom(c.need)):
			return m
		case c.busy || !m.hasRoom(c.need):
		case best == nil || cmp.Or(cmp.Compare(m.size.npus, best.size.npus), cmp.Compare(best.used.slots, m.used.slots)) < 0:
			best = m
		}
	}
	return best
}

// poolFor prefers a pool that works, can grow and has few NPUs.
func (p *planner) poolFor(n need) (best *offer) {
	rank := func(o *offer) []uint32 {
		full := p.vacant(o) < max(int(n.GetNodes()), 1) && (n.GetNodes() > 1 || p.plannedRoom(o, n) < 0)
		return []uint32{count(o.troubled), count(full), o.size.npus}
	}
	for i := range p.pools {
		if o := &p.pools[i]; o.lacks(n) == "" && (best == nil || slices.Compare(rank(o), rank(best)) < 0) {
			best = o
		}
	}
	return best
}

func count(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}

// vacant is how many further pilots a claim can have.
func (p *planner) vacant(o *offer) int {
	if p.reserved[o.pool] {
		return 0
	}
	return o.vacancies - len(p.planned[o.pool])
}

func (p *planner) plannedRoom(o *offer, n need) int {
	return slices.IndexFunc(p.planned[o.pool], func(m *machine) bool { return m.hasRoom(n) })
}

// grow puts n on a planned pilot, and reports whether the pool's maximum allows that one.
func (p *planner) grow(o *offer, n need) bool {
	i := p.plannedRoom(o, n)
	if i < 0 && p.reserved[o.pool] {
		return false
	}
	if i < 0 {
		fresh := o.machine
		i, p.planned[o.pool] = len(p.planned[o.pool]), append(p.planned[o.pool], &fresh)
	}
	p.planned[o.pool][i].take(n.Held)
	return i < o.vacancies
}

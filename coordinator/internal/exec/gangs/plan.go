package gangs

import (
	"cmp"
	"fmt"
	"slices"
)

// claim is a gang that has not started.
type claim struct {
	// head is the runner of rank 0, and size counts it.
	head string
	size int
	npus uint32
	// reserves: it takes runners whose chips are busy, and keeps later gangs off those that it could use.
	reserves bool
	// candidates are the other runners that it could use now, best first.
	candidates []string
	// ranks has ranks 1 and up while it is placed.
	ranks []slot
	// lacking has the runners on which a placed rank, also rank 0, waits for chips.
	lacking []string
	// denied is what it waits for if the scheduler has not granted its chips, or "".
	denied string
	// reserved says that the scheduler keeps runners for it.
	reserved bool
}

// slot is a placed rank.
type slot struct {
	runner string
	// broken: it must be replaced. movable: it waits for chips, and may take free ones elsewhere.
	broken, movable bool
}

// decision has the runners of ranks 1 and up, or else what the gang waits for.
type decision struct {
	runners    []string
	waitingFor string
}

// plan decides for claims in the cluster's order. free has each runner's free chips.
//
// A runner belongs to at most one claim. A placed gang therefore waits only for work that runs,
// and never for another gang's half. It is a pure function.
func plan(claims []claim, free map[string]uint32) []decision {
	p := planner{free: free, owner: map[string]int{}, blocked: map[string]bool{}}
	claims = slices.Clone(claims)
	for i, c := range claims {
		// After a change of leader, two can overlap.
		if held := c.held(); slices.ContainsFunc(held, func(runner string) bool { _, taken := p.owner[runner]; return taken }) {
			claims[i].ranks = nil
		} else {
			p.take(i, held)
		}
	}
	out := make([]decision, len(claims))
	for i, c := range claims {
		out[i] = p.serve(i, c)
	}
	return out
}

func (c claim) held() (runners []string) {
	if c.ranks != nil {
		runners = append(runners, c.head)
	}
	for _, s := range c.ranks {
		if !s.broken {
			runners = append(runners, s.runner)
		}
	}
	return runners
}

type planner struct {
	free map[string]uint32
	// owner has the index of each runner's claim. An earlier claim waits for the blocked ones.
	owner   map[string]int
	blocked map[string]bool
}

func (p *planner) take(claim int, runners []string) {
	for _, runner := range runners {
		p.owner[runner] = claim
	}
}

func (p *planner) open(runner string) bool {
	_, taken := p.owner[runner]
	return !taken && !p.blocked[runner]
}

func (p *planner) serve(i int, c claim) decision {
	fits := func(runner string) bool { return p.free[runner] >= c.npus }
	open := slices.DeleteFunc(slices.Clone(c.candidates), func(runner string) bool { return !p.open(runner) || !c.reserves && !fits(runner) })
	slices.SortStableFunc(open, func(a, b string) int { return cmp.Compare(min(p.free[b], c.npus), min(p.free[a], c.npus)) })
	ranks := c.ranks
	if ranks == nil && c.denied == "" && p.open(c.head) && (c.reserves || fits(c.head)) {
		ranks = slices.Repeat([]slot{{broken: true}}, c.size-1)
	}
	// Other work took the chips that were free when the gang was placed.
	outrun := func(runner string) bool { return !c.reserves && slices.Contains(c.lacking, runner) && !fits(runner) }
	if runners := fill(ranks, open, fits); len(runners) == c.size-1 && !outrun(c.head) && !slices.ContainsFunc(runners, outrun) {
		p.take(i, append([]string{c.head}, runners...))
		return decision{runners: runners}
	}
	for _, runner := range c.held() {
		delete(p.owner, runner)
	}
	out := decision{waitingFor: p.obstacle(c)}
	if c.reserves && len(c.candidates) >= c.size-1 {
		for _, runner := range append([]string{c.head}, c.candidates...) {
			p.blocked[runner] = true
		}
	}
	return out
}

// fill replaces the broken ranks, and then moves others to free chips. It returns nil if open has too few runners.
func fill(ranks []slot, open []string, fits func(string) bool) (runners []string) {
	for _, s := range ranks {
		if s.broken && len(open) == 0 {
			return nil
		}
		if s.broken {
			s.runner, open = open[0], open[1:]
		}
		runners = append(runners, s.runner)
	}
	for i, s := range ranks {
		if s.movable && !s.broken && len(open) > 0 && fits(open[0]) {
			runners[i], open = open[0], open[1:]
		}
	}
	return runners
}

func (p *planner) obstacle(c claim) string {
	all := append([]string{c.head}, c.candidates...)
	idle := slices.DeleteFunc(slices.Clone(all), func(runner string) bool { return p.free[runner] < c.npus })
	switch {
	case len(all) < c.size:
		return fmt.Sprintf("runners: it needs %d, and %d that fit are in service", c.size, len(all))
	case c.reserved:
		return c.denied
	case !c.reserves && p.free[c.head] < c.npus:
		return fmt.Sprintf("devices on %s, the runner of its workspace: it needs %d, and %d are free", c.head, c.npus, p.free[c.head])
	case !c.reserves && len(idle) < c.size:
		return fmt.Sprintf("devices: it needs %d runners with %d free each, and %d have them", c.size, c.npus, len(idle))
	}
	return cmp.Or(c.denied, "another gang, which waits for the same runners, to start")
}

package schedule

import (
	"cmp"
	"slices"
	"time"
)

// never is later than any time limit.
var never = time.Unix(1<<40, 0)

// endsBy reports whether a time limit, which is zero for none, ends no later than then.
func endsBy(until, then time.Time) bool { return !until.IsZero() && !until.After(then) }

func limitFrom(now time.Time, limit time.Duration) time.Time {
	if limit == 0 {
		return time.Time{}
	}
	return now.Add(limit)
}

// reservation keeps a runner's chips for a request.
type reservation struct {
	id    string
	chips int
	// at is when the time limits make sure that the request fits. spare chips are free then besides its own.
	at    time.Time
	spare int
}

// planner is one plan.
type planner struct {
	*State
	now       time.Time
	rooms     map[string]*room
	decisions map[string]Decision
	// mostFree is at least the free chips of any runner. A request for more need not be compared with them.
	mostFree int
}

// lookahead limits the waiting requests that are compared with busy runners, for reservations and for
// runner.next. A plan for a long queue would otherwise take the product of its requests and runners.
const lookahead = 512

// Plan decides for all requests that wait, and makes the promises of its grants. A request
// keeps its promise through later plans while it accepts those runners.
func (s *State) Plan(now time.Time, requests []*Request) map[string]Decision {
	p := &planner{State: s, now: now, decisions: make(map[string]Decision, len(requests))}
	waiting := p.keepPromises(requests)
	p.rooms = s.rooms(now)
	p.findEldest(waiting)
	overtaken := map[string]bool{}
	for _, r := range s.runners {
		r.next, r.reservation = nil, nil
		overtaken[r.overtaken] = true
	}
	p.keepBroken()
	p.findMostFree()
	for _, r := range waiting {
		if overtaken[r.ID] {
			p.joinQueues(r)
		}
	}
	// A request that can neither begin nor reserve must not count against its party's later ones.
	active := slices.DeleteFunc(slices.Clone(waiting), func(r *Request) bool {
		return s.Promised(r.ID) || len(r.Runners) == 0 || !r.Overdue(now) && p.choose(r) == nil
	})
	p.order(active)
	reserving := 0
	for _, r := range active {
		if runners := p.choose(r); runners != nil {
			p.grant(r, runners, false)
			p.findMostFree()
		} else if r.Overdue(now) && reserving < lookahead {
			p.reserve(r)
			reserving++
		}
	}
	p.describe(slices.DeleteFunc(waiting, func(r *Request) bool { return s.Promised(r.ID) }))
	for _, r := range s.runners {
		r.overtaken = ""
	}
	return p.decisions
}

func (p *planner) findMostFree() {
	p.mostFree = 0
	for _, room := range p.rooms {
		p.mostFree = max(p.mostFree, room.free)
	}
}

// keepPromises ends the promises that no longer hold, and returns the requests that have none.
func (p *planner) keepPromises(requests []*Request) (waiting []*Request) {
	for _, r := range requests {
		if kept := p.promises[r.ID]; kept != nil && p.now.Before(kept.until) && r.accepts(kept.runners) {
			p.decisions[r.ID] = Decision{Runners: kept.runners, Busy: kept.busy}
			continue
		}
		p.Withdraw(p.now, r.ID)
		waiting = append(waiting, r)
	}
	for id, kept := range p.promises {
		_, wanted := p.decisions[id]
		if !p.now.Before(kept.until) || !wanted && !kept.taken {
			p.Withdraw(p.now, id)
		}
	}
	return waiting
}

// joinQueues grants busy runners to a request that a runner's own queue has overtaken.
func (p *planner) joinQueues(r *Request) {
	overtaken := func(name string) bool { return p.runners[name] != nil && p.runners[name].overtaken == r.ID }
	all := slices.Concat(r.Runners...)
	if r.nodes() == 1 {
		if at := slices.IndexFunc(all, overtaken); at >= 0 && p.choose(r) == nil {
			p.grant(r, all[at:at+1], true)
		}
		return
	}
	if !slices.ContainsFunc(all, overtaken) && !slices.ContainsFunc(r.Others, overtaken) {
		return
	}
	if runners, _ := p.earliest(r); runners != nil {
		p.grant(r, runners, true)
	}
}

// choose returns the runners on which a request can begin now, or nil. Within a tier it takes
// those with the fewest free chips, so that others stay free for large requests.
func (p *planner) choose(r *Request) []string {
	if r.Chips > p.mostFree {
		return nil
	}
	fitting := func(names []string) (fit []string) {
		for _, name := range names {
			if room := p.rooms[name]; room != nil && room.free >= r.Chips && p.obstacle(r, name) == NoObstacle {
				fit = append(fit, name)
			}
		}
		slices.SortStableFunc(fit, func(a, b string) int { return cmp.Compare(p.rooms[a].free, p.rooms[b].free) })
		return fit
	}
	others := fitting(r.Others)
	for _, tier := range r.Runners {
		for _, first := range fitting(tier) {
			if p.NearestFirst != nil && len(others) >= r.nodes()-1 && r.nodes() > 1 {
				p.NearestFirst(first, others)
			}
			if runners := withOthers(first, others, r.nodes()); runners != nil {
				return runners
			}
		}
	}
	return nil
}

// withOthers returns first and the leading others, n in all. It returns nil if there are too few.
func withOthers(first string, others []string, n int) []string {
	runners := []string{first}
	for _, name := range others {
		if len(runners) < n && name != first {
			runners = append(runners, name)
		}
	}
	if len(runners) < n {
		return nil
	}
	return runners
}

func (p *planner) obstacle(r *Request, name string) Obstacle {
	kept := p.runners[name].reservation
	switch {
	case p.rooms[name].limits(r):
		return FamilyLimit
	case kept != nil && kept.id != r.ID && r.Chips > kept.spare && !endsBy(limitFrom(p.now, r.Limit), kept.at):
		return KeptForOther
	}
	return NoObstacle
}

func (p *planner) grant(r *Request, runners []string, busy bool) {
	p.endBroken(r.ID)
	p.notePassing(r, runners)
	until := limitFrom(p.now, r.Limit)
	for _, name := range runners {
		p.rooms[name].take(r.Family, r.Chips, until)
		if kept := p.runners[name].reservation; kept != nil && !endsBy(until, kept.at) {
			kept.spare -= r.Chips
		}
	}
	p.promises[r.ID] = &promise{Request: *r, runners: runners, unclaimed: slices.Clone(runners), busy: busy, until: p.now.Add(PromiseLife)}
	p.shares.hold(p.now, r.Party, r.Chips*len(runners))
	p.Served(p.now, r.Party, true)
	p.decisions[r.ID] = Decision{Runners: runners, Busy: busy}
}

func (p *planner) reserve(r *Request) {
	runners, at := p.earliest(r)
	if runners != nil {
		p.endBroken(r.ID)
	}
	for _, name := range runners {
		p.runners[name].reservation = &reservation{id: r.ID, chips: r.Chips, at: at, spare: p.rooms[name].freeAt(at) - r.Chips}
	}
	for _, tier := range append([][]string{r.Others}, r.Runners...) {
		for _, name := range tier {
			if room := p.rooms[name]; room != nil {
				room.await(r)
			}
		}
	}
	p.decisions[r.ID] = Decision{Reserved: runners}
}

// earliest returns the unreserved runners on which a request is certain to fit first, and when. It returns nil if there are too few.
func (p *planner) earliest(r *Request) (runners []string, at time.Time) {
	times := map[string]time.Time{}
	bySoonest := func(names []string) (able []string) {
		for _, name := range names {
			room := p.rooms[name]
			if room != nil && !p.runners[name].reservedForOther(r) && p.runners[name].Usable >= r.Chips && !room.limits(r) {
				times[name] = room.fitsAt(p.now, r.Chips)
				able = append(able, name)
			}
		}
		slices.SortStableFunc(able, func(a, b string) int { return times[a].Compare(times[b]) })
		return able
	}
	if firsts := bySoonest(slices.Concat(r.Runners...)); len(firsts) > 0 {
		runners = withOthers(firsts[0], bySoonest(r.Others), r.nodes())
	}
	for _, name := range runners {
		if times[name].After(at) {
			at = times[name]
		}
	}
	return runners, at
}

// describe gives the requests that still wait their positions and obstacles.
func (p *planner) describe(waiting []*Request) {
	p.order(waiting)
	for i, r := range waiting {
		d := p.decisions[r.ID]
		d.Position = i + 1
		if i >= lookahead {
			p.decisions[r.ID] = d
			continue
		}
		if r.nodes() > 1 {
			d.Fitting = p.fitting(r)
		}
		for _, name := range slices.Concat(r.Runners...) {
			room := p.rooms[name]
			if room == nil {
				continue
			}
			why := p.obstacle(r, name)
			if room.free >= r.Chips && d.Reserved == nil {
				d.Obstacle = max(d.Obstacle, why)
			}
			if why == NoObstacle && p.runners[name].next == nil {
				p.runners[name].next = r
			}
		}
		p.decisions[r.ID] = d
	}
}

func (p *planner) fitting(r *Request) (n int) {
	all := append(slices.Concat(r.Runners...), r.Others...)
	slices.Sort(all)
	for _, name := range slices.Compact(all) {
		if room := p.rooms[name]; room != nil && room.free >= r.Chips {
			n++
		}
	}
	return n
}

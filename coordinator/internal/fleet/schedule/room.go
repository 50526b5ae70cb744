package schedule

import (
	"slices"
	"time"
)

// room is a runner's chips during one plan.
type room struct {
	free int
	// releases say when the chips that are not free become so.
	releases []release
	// held counts chips by family, for perFamily.
	held      map[string]int
	perFamily int
	// awaited has each family's first overdue request, for which a part of perFamily is kept.
	awaited map[string]*Request
}

type release struct {
	at     time.Time
	chips  int
	family string
}

// rooms subtracts the promises from the runners' reports.
func (s *State) rooms(now time.Time) map[string]*room {
	rooms := make(map[string]*room, len(s.runners))
	for name, r := range s.runners {
		rooms[name] = roomOf(now, r.Report)
	}
	for _, p := range s.promises {
		for _, name := range p.unclaimed {
			rooms[name].take(p.Family, p.Chips, limitFrom(now, p.Limit))
		}
	}
	return rooms
}

func roomOf(now time.Time, report Report) *room {
	r := &room{free: report.Usable, perFamily: report.PerFamily}
	for _, c := range report.Claims {
		if !c.Waiting {
			r.take(c.Family, c.Chips, c.Until)
		}
	}
	// The runner probes a chip after its lease.
	r.releases = append(r.releases, release{at: now, chips: max(r.free-report.Free, 0)})
	r.free = report.Free
	// A request in the runner's queue that seems to fit is about to get its chips, or they are kept from it.
	for _, c := range report.Claims {
		if c.Waiting && c.Chips <= r.free && !r.exceeds(c.Family, c.Chips) {
			r.take(c.Family, c.Chips, time.Time{})
		}
	}
	return r
}

// take holds chips until a time, or for ever if that is zero.
func (r *room) take(family string, chips int, until time.Time) {
	if until.IsZero() {
		until = never
	}
	r.free -= chips
	r.releases = append(r.releases, release{until, chips, family})
	if r.perFamily == 0 {
		return
	}
	if r.held == nil {
		r.held = map[string]int{}
	}
	r.held[family] += chips
}

func (r *room) exceeds(family string, chips int) bool {
	return r.perFamily > 0 && r.held[family]+chips > r.perFamily
}

// await keeps a family's later requests from using the part of its limit that an overdue one needs.
func (r *room) await(overdue *Request) {
	if overdue.Chips > r.perFamily || r.awaited[overdue.Family] != nil || overdue.Chips > r.freeAt(never) {
		return
	}
	if r.awaited == nil {
		r.awaited = map[string]*Request{}
	}
	r.awaited[overdue.Family] = overdue
}

// limits reports whether the limit of a request's family keeps it from the chips.
func (r *room) limits(request *Request) bool {
	chips := request.Chips
	if first := r.awaited[request.Family]; first != nil && first != request {
		chips += first.Chips
	}
	return r.exceeds(request.Family, chips)
}

// releasesAt reports whether a time limit of the family's ends at t.
func (r *room) releasesAt(family string, t time.Time) bool {
	return slices.ContainsFunc(r.releases, func(next release) bool { return next.family == family && next.at.Equal(t) })
}

func (r *room) freeAt(t time.Time) int {
	free := r.free
	for _, next := range r.releases {
		if !next.at.After(t) {
			free += next.chips
		}
	}
	return free
}

// fitsAt is when so many chips are free at the latest.
func (r *room) fitsAt(now time.Time, chips int) time.Time {
	slices.SortFunc(r.releases, func(a, b release) int { return a.at.Compare(b.at) })
	free, at := r.free, now
	for _, next := range r.releases {
		if free >= chips {
			return at
		}
		free += next.chips
		if next.at.After(at) {
			at = next.at
		}
	}
	if free < chips {
		return never
	}
	return at
}

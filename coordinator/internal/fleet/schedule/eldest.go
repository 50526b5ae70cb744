package schedule

import (
	"cmp"
	"slices"
	"time"
)

// maxPassed is how long a family's later requests may be served before its oldest.
const maxPassed = 15 * time.Minute

// eldest is a family's oldest overdue request, and since when it has been that.
type eldest struct {
	*Request
	since time.Time
	// passed says that the family has got chips for another request meanwhile.
	passed bool
}

// findEldest renews State.eldest.
func (p *planner) findEldest(waiting []*Request) {
	found := map[string]*eldest{}
	for _, r := range waiting {
		if e := found[r.Family]; r.Overdue(p.now) && len(r.Runners) > 0 && (e == nil || byAge(r, e.Request) < 0) {
			found[r.Family] = &eldest{Request: r, since: p.now}
		}
	}
	for family, e := range found {
		if last := p.eldest[family]; last != nil && last.ID == e.ID {
			e.since, e.passed = last.since, last.passed
		}
	}
	p.eldest = found
}

// notePassing records that a grant passes its family's eldest request. Backfill counts only if it is smaller, and if the
// reservation waits for another family's lease. Otherwise a long lease that went first would make room for backfill
// that puts the next one first, and the family would stay above its share.
func (p *planner) notePassing(r *Request, runners []string) {
	e := p.eldest[r.Family]
	if e == nil || e.ID == r.ID {
		return
	}
	smaller := r.Chips*r.nodes() < e.Chips*e.nodes()
	exempt := func(name string) bool {
		kept := p.runners[name].reservation
		return kept != nil && (!smaller || p.rooms[name].releasesAt(r.Family, kept.at))
	}
	e.passed = e.passed || !slices.ContainsFunc(runners, exempt)
}

// order puts the requests first that their own families have passed for too long. A family's small requests
// can use up its share, so that its large one would never be first for long enough to collect its chips.
func (p *planner) order(requests []*Request) {
	p.Order(p.now, requests)
	starvesSince := func(r *Request) int64 {
		if e := p.eldest[r.Family]; e != nil && e.ID == r.ID && e.passed && p.now.Sub(e.since) >= maxPassed {
			return e.since.UnixMilli()
		}
		return never.UnixMilli()
	}
	slices.SortStableFunc(requests, func(a, b *Request) int { return cmp.Compare(starvesSince(a), starvesSince(b)) })
}

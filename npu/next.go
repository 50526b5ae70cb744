package npu

import (
	"slices"
	"time"
)

// Next gives the next grant, if there is one. Its devices are held from then on,
// until End.
func (q *Queue) Next(now time.Time) (Grant, bool) {
	q.dropReservation()
	if r, ok := q.requests[q.reserved]; ok && !q.over(r) {
		if slots := choose(q.slots, r.shape(), anySlot); slots != nil {
			return q.grant(r, slots, now), true
		}
	}
	for {
		best, blocked := q.pick(now)
		if blocked.account != nil && (best.account == nil || !best.before(&blocked)) {
			q.reserved = blocked.request.ID // changes what others may have
			continue
		}
		if best.account == nil {
			return Grant{}, false
		}
		r := *best.request
		return q.grant(r, choose(q.slots, r.shape(), q.spares(r, now)), now), true
	}
}

func anySlot(*Slot) bool { return true }

// ranking is where an agent stands, and the request of it that is meant.
type ranking struct {
	*account
	rank    float64
	request *Request
}

func (r *ranking) before(other *ranking) bool {
	if r.rank != other.rank { // as it mostly is
		return r.rank < other.rank
	}
	if c := r.oldest.Compare(other.oldest); c != 0 {
		return c < 0
	}
	return r.agent < other.agent
}

// pick finds the request that comes first of those that can be granted now, and,
// where nothing is reserved, the first for which devices are to be kept.
func (q *Queue) pick(now time.Time) (best, blocked ranking) {
	fits, feasible, at := q.survey(now)
	if !fits && !feasible {
		return best, blocked
	}
	for _, a := range q.active {
		r := a.rank(now, &q.policy)
		if (!fits || best.account != nil && !r.before(&best)) && (!feasible || blocked.account != nil && !r.before(&blocked)) {
			continue // what it waits for need not be read
		}
		grant, keep := q.heads(a, now, at)
		if grant != nil && (best.account == nil || r.before(&best)) {
			best = r
			best.request = grant
		}
		if keep != nil && (blocked.account == nil || r.before(&blocked)) {
			blocked = r
			blocked.request = keep
		}
	}
	return best, blocked
}

// survey finds which shapes fit: on all free devices, and on those that are not
// kept; and when the reservation is met at the latest. It says whether any shape
// fits, and whether any is one to keep devices for.
func (q *Queue) survey(now time.Time) (fits, feasible bool, met time.Time) {
	if !slices.ContainsFunc(q.slots, func(s *Slot) bool { return s.State == StateFree }) {
		return false, false, met
	}
	kept, reserved := q.requests[q.reserved]
	if reserved {
		met = q.metAt(kept, now)
	}
	outside := func(s *Slot) bool { return !s.matches(kept.shape()) }
	for _, s := range q.shapes {
		s.fits = choose(q.slots, s.shape, anySlot) != nil
		s.fitsOutside = s.fits && (!reserved || choose(q.slots, s.shape, outside) != nil)
		s.feasible = !s.fits && !reserved && q.possible(s.shape, (*Slot).comesBack)
		fits, feasible = fits || s.fits, feasible || s.feasible
	}
	return fits, feasible, met
}

// heads gives, of the first requests of each of an agent's shapes, the first that
// can be granted and the first that devices are to be kept for.
func (q *Queue) heads(a *account, now, met time.Time) (grant, keep *Request) {
	for i := range a.lines {
		of, r := a.lines[i].of, &a.lines[i].requests[0]
		if !of.fits && !of.feasible || q.policy.MaxHeld > 0 && q.over(*r) {
			continue
		}
		switch {
		case of.feasible:
			if now.Sub(r.Queued) >= q.policy.ReserveAfter && (keep == nil || compareRequests(*r, *keep) < 0) {
				keep = r
			}
		case of.fitsOutside || r.endsBy(now, met):
			if grant == nil || compareRequests(*r, *grant) < 0 {
				grant = r
			}
		}
	}
	return grant, keep
}

// endsBy says whether the request, started now, has ended by then for certain.
func (r *Request) endsBy(now, then time.Time) bool {
	return r.Limit > 0 && !now.Add(r.Limit).After(then)
}

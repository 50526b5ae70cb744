package npu

import (
	"slices"
	"time"
)

// dropReservation gives up a reservation that helps nobody: of a request that can't
// be met with the devices that are left, or whose agent holds as much as it may.
func (q *Queue) dropReservation() {
	r, ok := q.requests[q.reserved]
	if !ok || q.over(r) || !q.possible(r.shape(), (*Slot).comesBack) {
		q.reserved = ""
	}
}

// spares tells which free devices another request may take while some are kept:
// all that do not match the reservation; and where the request ends before the
// reservation could be met anyhow, those too.
func (q *Queue) spares(other Request, now time.Time) func(*Slot) bool {
	r, ok := q.requests[q.reserved]
	if !ok || r.ID == other.ID {
		return anySlot
	}
	if other.endsBy(now, q.metAt(r, now)) {
		return anySlot
	}
	kept := r.shape()
	return func(s *Slot) bool { return !s.matches(kept) }
}

// never is later than any limit.
var never = time.Unix(1<<40, 0)

// metAt is the earliest time at which the limits of what runs make sure that a
// request fits.
func (q *Queue) metAt(r Request, now time.Time) time.Time {
	freeAt := func(s *Slot) time.Time {
		switch {
		case s.State != StateHeld:
			return now
		case s.Until.IsZero():
			return never
		}
		return s.Until
	}
	earliest := never
	for _, group := range q.groups(r.shape(), (*Slot).comesBack) {
		slices.SortFunc(group, func(a, b *Slot) int { return freeAt(a).Compare(freeAt(b)) })
		for n := r.Count; n <= len(group) && freeAt(group[n-1]).Before(earliest); n++ {
			if fit(group[:n], r.Count) != nil {
				earliest = freeAt(group[n-1])
			}
		}
	}
	return earliest
}

// Outlook is what can be told of a request that waits.
type Outlook struct {
	// Ahead are the requests that come before it by today's ranks.
	Ahead int
	// Free and Have are the devices that suit it: of one group, now and in all that
	// are offered or come back.
	Free, Have int
	// Count is how many it needs.
	Count int
	// Reserved: free devices are kept for it.
	Reserved bool
	// AgentFull: its agent holds as many as it may.
	AgentFull bool
	// Scattered: enough devices are free, but the topology does not connect them.
	Scattered bool
	// Busy and Quarantined count the suitable devices in these states. Have excludes them.
	Busy, Quarantined int
}

// Outlook tells why a request waits; false where it does not.
func (q *Queue) Outlook(id string, now time.Time) (Outlook, bool) {
	r, ok := q.requests[id]
	if !ok {
		return Outlook{}, false
	}
	out := Outlook{Count: r.Count, Reserved: q.reserved == id, AgentFull: q.over(r),
		Free: q.largest(r.shape(), func(s *Slot) bool { return s.State == StateFree }),
		Have: q.largest(r.shape(), (*Slot).comesBack)}
	out.Busy = q.largest(r.shape(), func(s *Slot) bool { return s.State == StateBusy })
	out.Quarantined = q.largest(r.shape(), func(s *Slot) bool { return s.State == StateQuarantined })
	out.Scattered = out.Free >= r.Count && choose(q.slots, r.shape(), anySlot) == nil
	mine := q.accounts[r.payer()]
	rank := mine.rank(now, &q.policy)
	for _, a := range q.active {
		if other := a.rank(now, &q.policy); a != mine && other.before(&rank) {
			out.Ahead += a.queued
		}
	}
	for _, l := range mine.lines {
		at, _ := slices.BinarySearchFunc(l.requests, r, compareRequests)
		out.Ahead += at
	}
	return out, true
}

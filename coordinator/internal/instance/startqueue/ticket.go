package startqueue

import (
	"cmp"
	"time"
)

// Start identifies a start across its calls.
type Start struct {
	Agent, Family, Project string
	// ID is 0 for a start without a key. It then continues a recent start with the same Alike, unless that is 0.
	ID, Alike uint64
}

// Size is what a runner's admission depends on, besides the agent.
type Size struct {
	Memory int64
	Chips  uint32
	Group  string
	// Begun says that it continues work that has begun, such as a group.
	Begun bool
}

// Ticket is one start's place.
type Ticket struct {
	Start
	// Since is its first call.
	Since time.Time
	// Owner belongs to the caller.
	Owner any

	q      *Queue
	line   *line
	serial uint64
	need   *Need
	size   Size
	// contends says that its line lists it.
	contends bool
	// missedOffer says that an offer has lapsed since its last attempt. needsRetry says that it should call without an offer.
	missedOffer, needsRetry bool
	// expectedUntil is set if it waited before an outage or under another leader, and has yet to return.
	expectedUntil time.Time
	// interrupted says that it has waited, and that its last attempt met an unreachable runner.
	interrupted bool
	// blocked says that its last attempt met an unreachable runner, whether or not it has waited.
	blocked bool
	offer   *runner
	// epoch is that of the runner when the ticket last asked.
	epoch    uint64
	passed   int
	declined map[*runner]bool

	inCall bool
	watch  *Watch
	// renewed says that its client has watched it, or has called again before its lease ended.
	renewed                         bool
	leaseEnd, forgetAt, nextRefresh time.Time
}

// Offer returns the runner that it may ask now, or "".
func (t *Ticket) Offer() string {
	if t.offer == nil {
		return ""
	}
	return t.offer.name
}

// Due reports whether it should try again.
func (t *Ticket) Due() bool { return t.offer != nil || t.needsRetry || t.need == nil }

// Need is nil unless it waits.
func (t *Ticket) Need() *Need { return t.need }

// Waits reports whether it counts as a waiting start.
func (t *Ticket) Waits(now time.Time) bool { return t.need != nil && t.leased(now) }

// Interrupted reports whether its client still calls although no runner can be asked.
func (t *Ticket) Interrupted(now time.Time) bool {
	repeats := t.blocked && t.renewed
	return (t.interrupted || repeats) && t.leased(now)
}

// Watcher returns the watch that names it, or nil.
func (t *Ticket) Watcher() *Watch { return t.watch }

func (t *Ticket) wants(r *runner) bool { return t.need.runners[r] && !t.declined[r] }

func byAge(a, b *Ticket) int {
	return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.serial, b.serial))
}

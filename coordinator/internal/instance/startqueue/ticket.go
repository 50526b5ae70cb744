package startqueue

import (
	"cmp"
	"time"
)

const (
	// leastHold is how long a ticket with an ID contends after any call.
	leastHold = 500 * time.Millisecond
	// regularGap is the longest pause of a client that is taken to call again.
	regularGap = 6 * time.Second
	// watchHold is how long a ticket contends after a watch.
	watchHold = time.Second
	// Recent is how long after its last call a start still counts as waiting.
	Recent = 10 * time.Second
)

// Start identifies a start across its calls.
type Start struct {
	Agent, Family string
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
	// busy says that its call has outlasted an offer.
	busy bool
	// expected says that it waited before an outage or under another leader, and has yet to return.
	expected bool
	// interrupted says that it has waited, and that its last attempt met an unreachable runner.
	interrupted bool
	// returns is when it ceases to be expected. Calls that fail extend that, at most to lastReturn.
	returns, lastReturn time.Time
	review              bool
	offer               *runner
	// epoch is that of the runner when the ticket last asked.
	epoch    uint64
	passed   int
	declined map[*runner]bool

	inCall bool
	watch  *Watch
	// left is the end of its last call or watch, and gap its last pause. It contends until held, and is forgotten after life.
	left, held time.Time
	gap, life  time.Duration
	armed      time.Time
}

// Offer returns the runner that it may ask now, or "".
func (t *Ticket) Offer() string {
	if t.offer == nil {
		return ""
	}
	return t.offer.name
}

// Due reports whether it should try again.
func (t *Ticket) Due() bool { return t.offer != nil || t.review || t.need == nil }

// Need is nil unless it waits.
func (t *Ticket) Need() *Need { return t.need }

// Waits reports whether it counts as a waiting start.
func (t *Ticket) Waits(now time.Time) bool { return t.need != nil && t.recent(now) }

// Interrupted reports whether it has waited, and its client still calls although no runner can be asked.
func (t *Ticket) Interrupted(now time.Time) bool { return t.interrupted && t.recent(now) }

func (t *Ticket) recent(now time.Time) bool { return t.attended() || now.Sub(t.left) < Recent }

// Watcher returns the watch that names it, or nil.
func (t *Ticket) Watcher() *Watch { return t.watch }

func (t *Ticket) attended() bool { return t.inCall || t.watch != nil && !t.watch.ended }

func (t *Ticket) wants(r *runner) bool { return t.need.runners[r] && !t.declined[r] }

// hold is how long it contends after a call.
func (t *Ticket) hold() (d time.Duration) {
	if t.gap > 0 && t.gap <= regularGap {
		d = t.gap + t.gap/4 + leastHold/2
	}
	if t.ID != 0 {
		d = max(d, leastHold)
	}
	return d
}

func byAge(a, b *Ticket) int {
	return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.serial, b.serial))
}

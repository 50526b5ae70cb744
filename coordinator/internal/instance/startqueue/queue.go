package startqueue

import (
	"iter"
	"slices"
	"time"

	"skerry.internal/coordinator/internal/fleet/schedule"
)

// MaxTickets limits the starts of one family that are remembered between calls.
const MaxTickets = 32768

// Queue is the state of all waiting starts. Its caller begins each step with Advance, and ends it with Dispatch.
type Queue struct {
	now      time.Time
	serial   uint64
	revision uint64
	// turns orders the agents by the rule that the scheduler has for waits without chips.
	turns    *schedule.State
	lines    map[string]*line
	families map[string]*family
	// projects counts their lines.
	projects map[string]int
	runners  map[string]*runner
	// changed may have a ticket to be offered to.
	changed map[*runner]bool
	woken   []*Ticket
	timers  timers
}

// New returns an empty Queue.
func New() *Queue {
	return &Queue{turns: schedule.New(), projects: map[string]int{}, lines: map[string]*line{}, families: map[string]*family{}, runners: map[string]*runner{}, changed: map[*runner]bool{}}
}

func (q *Queue) next() uint64 {
	q.serial++
	return q.serial
}

// Revision changes with Order.
func (q *Queue) Revision() uint64 { return q.revision }

// Tickets lists all, in no order.
func (q *Queue) Tickets() iter.Seq[*Ticket] {
	return func(yield func(*Ticket) bool) {
		for _, l := range q.lines {
			for t := range l.all {
				if !yield(t) {
					return
				}
			}
		}
	}
}

// Order lists the starts that wait or are expected: each agent's by age, and the agents by their turns.
func (q *Queue) Order() (agents [][]*Ticket) {
	for _, l := range q.byTurn(func(*line) bool { return true }) {
		if tickets := slices.Concat(l.begun, l.fresh, l.expected); len(tickets) > 0 {
			slices.SortFunc(tickets, byAge)
			agents = append(agents, tickets)
		}
	}
	return agents
}

// Enter begins a call. A second concurrent call for one ID gets a ticket of its own, without the ID.
func (q *Queue) Enter(s Start) *Ticket {
	l := q.lineOf(s)
	t := l.byID[s.ID]
	if t != nil && t.inCall {
		t, s.ID, s.Alike = nil, 0, 0
	}
	if s.ID == 0 && s.Alike != 0 {
		t = q.oldestAlike(l, s.Alike)
	}
	if t == nil {
		t = q.add(l, s, q.now)
	}
	t.renewed = t.leased(q.now)
	t.inCall = true
	t.refresh()
	return t
}

func (q *Queue) oldestAlike(l *line, alike uint64) (oldest *Ticket) {
	for t := range l.all {
		if t.Alike == alike && !t.inCall && t.Waits(q.now) && (oldest == nil || byAge(t, oldest) < 0) {
			oldest = t
		}
	}
	return oldest
}

func (q *Queue) add(l *line, s Start, since time.Time) *Ticket {
	t := &Ticket{Start: s, Since: since, q: q, line: l, serial: q.next()}
	l.all[t] = true
	l.family.tickets++
	if s.ID != 0 {
		l.byID[s.ID] = t
	}
	return t
}

// Wait makes a ticket contend after an attempt. A new need has no runners yet. It returns nil if the family has too many.
func (t *Ticket) Wait(need string, size Size) *Need {
	t.release()
	t.q.arrive(t)
	if t.size != size {
		t.setContends(false)
		t.size = size
	}
	t.missedOffer, t.needsRetry, t.interrupted = false, false, false
	t.blocked = false
	if t.join(need) {
		t.refresh()
		t.q.seek(t)
	}
	return t.need
}

// Pause ends a ticket's wait, because its attempt has failed for another reason. It keeps its age.
func (t *Ticket) Pause() {
	t.interrupted = false
	t.blocked = false
	t.release()
	t.part()
}

// Leave ends a call, and begins a lease unless the call was cancelled. The ticket is remembered for life.
func (t *Ticket) Leave(life time.Duration, cancelled bool) {
	if life == 0 || t.line.family.tickets > MaxTickets {
		t.remove()
		return
	}
	t.inCall, t.missedOffer = false, false
	if cancelled {
		t.grant(0, life)
		return
	}
	t.grant(Lease, life)
}

func (t *Ticket) remove() {
	l := t.line
	t.Pause()
	t.q.arrive(t)
	delete(l.all, t)
	l.family.tickets--
	delete(l.byID, t.ID)
	t.watch = nil
	t.q.dropIfEmpty(l)
}

func (t *Ticket) setContends(contends bool) {
	if t.contends == contends {
		return
	}
	t.contends = contends
	t.q.revision++
	if contends {
		t.need.contenders++
		t.line.listOf(t).add(t)
		t.q.seek(t)
		return
	}
	t.need.contenders--
	t.line.listOf(t).remove(t)
	t.release()
	if r := t.line.reserved; r != nil && r.reserved == t {
		r.unreserve()
	}
	if t.size.Begun { // it has held its agent's other starts back
		t.need.reconsider()
	}
}

func (n *Need) reconsider() {
	for r := range n.runners {
		n.q.changed[r] = true
	}
}

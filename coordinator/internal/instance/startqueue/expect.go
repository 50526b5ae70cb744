package startqueue

import "time"

const (
	// maxReturn limits how long an expected start holds its agent's later ones back.
	maxReturn = 20 * time.Second
	// settleTime is how long an agent's clients have to say how long their starts have waited.
	settleTime = time.Second
	// clockSlack is the least correction of a ticket's age. It keeps the delays of calls from moving tickets all the time.
	clockSlack = 100 * time.Millisecond
)

// Expect returns the ticket of a start that has waited since a time, or nil if the family has too many.
// A new ticket gets a full lease, is expected, and is remembered for life.
func (q *Queue) Expect(s Start, since time.Time, life time.Duration) *Ticket {
	l := q.lineOf(s)
	if t := l.byID[s.ID]; t != nil {
		if since.Before(t.Since.Add(-clockSlack)) {
			q.backdate(t, since)
		}
		return t
	}
	if l.family.tickets >= MaxTickets {
		q.dropIfEmpty(l)
		return nil
	}
	t := q.add(l, s, since)
	t.renewed = true
	t.grant(Lease, life)
	q.expectFor(t, maxReturn)
	return t
}

// Interrupt is Pause for a start whose runners are unreachable. If it was waiting, it is expected to return.
func (t *Ticket) Interrupt() {
	if t.need != nil {
		t.q.expectFor(t, maxReturn)
	}
	interrupted := t.expected() || t.interrupted
	t.Pause()
	t.interrupted = interrupted
	t.blocked = true
}

// Connecting precedes the first call to a runner that has connected. Interrupted starts are expected again, because
// they may have waited for it. What its last link has declined no longer holds.
func (q *Queue) Connecting(name string) {
	r := q.runner(name)
	q.changed[r] = true
	for t := range q.Tickets() {
		delete(t.declined, r)
		if t.interrupted && t.present() {
			q.expectFor(t, offerLife)
		}
	}
}

func (t *Ticket) expected() bool { return !t.expectedUntil.IsZero() }

// expectFor makes the agent's later starts wait for a ticket. That ends after d, or earlier with the ticket's lease.
func (q *Queue) expectFor(t *Ticket, d time.Duration) {
	until := q.now.Add(d)
	if !until.After(t.expectedUntil) {
		return
	}
	if !t.expected() {
		t.line.expected.add(t)
		q.revision++
	}
	t.expectedUntil = until
	q.at(until, func() {
		if t.expectedUntil.Equal(until) {
			q.arrive(t)
		}
	})
}

// arrive ends the wait for an expected ticket.
func (q *Queue) arrive(t *Ticket) {
	if !t.expected() {
		return
	}
	t.expectedUntil = time.Time{}
	q.revision++
	t.line.expected.remove(t)
	if l := t.line; len(l.fresh) > 0 && byAge(t, l.fresh[len(l.fresh)-1]) < 0 {
		l.reconsider()
	}
}

// settle holds an agent's starts back, once, because their order is not known yet. A watch that has waited
// for a leader understates their ages, and lacks those that were in a call.
func (q *Queue) settle(l *line) {
	if l.settles.IsZero() {
		l.settles = q.now.Add(settleTime)
		q.at(l.settles, l.reconsider)
	}
}

func (q *Queue) backdate(t *Ticket, since time.Time) {
	t.setContends(false)
	t.line.expected.remove(t)
	t.Since = since
	if t.expected() {
		t.line.expected.add(t)
		q.revision++
	}
	t.refresh()
}

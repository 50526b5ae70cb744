package startqueue

import "time"

const (
	// maxReturn limits how long a start whose calls fail holds its agent's later ones back.
	maxReturn = 20 * time.Second
	// settleTime is how long an agent's clients have to say how long their starts have waited.
	settleTime = time.Second
	// clockSlack is the least correction of a ticket's age. It keeps the delays of calls from moving tickets all the time.
	clockSlack = 100 * time.Millisecond
)

// Expect returns the ticket of a start that has waited since a time, or nil if the family has too many. If it is new,
// the agent's later starts wait for its call, for at most patience.
func (q *Queue) Expect(s Start, since time.Time, patience time.Duration) *Ticket {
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
	t.left, t.life = q.now, time.Minute
	q.beginExpecting(t, patience, maxReturn)
	t.refresh()
	return t
}

// Interrupt is Pause for a start whose runners are unreachable. If it was waiting, it is expected to return.
func (t *Ticket) Interrupt() {
	if t.need != nil {
		t.q.beginExpecting(t, offerLife, maxReturn)
	}
	interrupted := t.expected || t.interrupted
	t.Pause()
	t.interrupted = interrupted
}

// Connecting precedes the first call to a runner that has connected. Interrupted starts are expected again, because
// they may have waited for it. What its last link has declined no longer holds.
func (q *Queue) Connecting(name string) {
	r := q.runner(name)
	q.changed[r] = true
	for t := range q.Tickets() {
		delete(t.declined, r)
		switch {
		case !t.interrupted:
		case t.expected:
			if last := q.now.Add(offerLife); last.After(t.lastReturn) {
				t.lastReturn = last
			}
			if t.returns.Before(q.now.Add(watchHold)) {
				q.expectFor(t, max(t.hold(), offerLife))
			}
		case t.attended() || q.now.Before(t.held):
			q.beginExpecting(t, max(t.hold(), offerLife), offerLife)
		}
	}
}

// beginExpecting waits for a ticket's call for patience. Calls that fail extend that to at most limit.
func (q *Queue) beginExpecting(t *Ticket, patience, limit time.Duration) {
	t.expected, t.lastReturn = true, q.now.Add(limit)
	t.line.expected.add(t)
	q.revision++
	q.expectFor(t, patience)
}

func (q *Queue) expectFor(t *Ticket, d time.Duration) {
	t.returns = q.now.Add(d)
	q.at(t.returns, func() {
		if !q.now.Before(t.returns) {
			q.arrive(t)
		}
	})
}

// arrive ends the wait for an expected ticket.
func (q *Queue) arrive(t *Ticket) {
	if !t.expected {
		return
	}
	t.expected = false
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
	if t.expected {
		t.line.expected.remove(t)
	}
	t.Since = since
	if t.expected {
		t.line.expected.add(t)
		q.revision++
	}
	t.refresh()
}

package startqueue

import "time"

// Watch is a call that waits for several tickets, between their own calls.
type Watch struct {
	// Owner belongs to the caller.
	Owner any

	tickets []*Ticket
	ended   bool
}

// Due lists the IDs of its tickets that are due.
func (w *Watch) Due() (ids []uint64) {
	for _, t := range w.tickets {
		if t.Due() {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// Attend adds a ticket to a watch. One that is unknown is expected for a moment, and is due, unless the family has too many.
func (q *Queue) Attend(w *Watch, s Start, since time.Time) {
	t := q.Expect(s, since, offerLife)
	if t == nil {
		return
	}
	t.watch, w.tickets = w, append(w.tickets, t)
	if !t.contends {
		t.refresh()
	}
}

// EndWatch shortens the life of its tickets, because their client would watch them again.
func (q *Queue) EndWatch(w *Watch) {
	w.ended = true
	held := q.now.Add(watchHold)
	for _, t := range w.tickets {
		if t.watch != w {
			continue
		}
		t.left, t.held, t.life = q.now, held, Recent
		if t.Due() { // its call is on the way
			t.held = q.now.Add(offerLife)
		}
	}
	q.at(held, func() {
		for _, t := range w.tickets {
			if t.watch == w {
				t.refresh()
			}
		}
	})
}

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
	q.beginExpecting(t, patience)
	t.refresh()
	return t
}

// Interrupt is Pause for a start whose runners are unreachable. If it was waiting, it is expected to return.
func (t *Ticket) Interrupt() {
	if t.contends {
		t.q.beginExpecting(t, offerLife)
	}
	t.Pause()
}

func (q *Queue) beginExpecting(t *Ticket, patience time.Duration) {
	t.expected, t.lastReturn = true, q.now.Add(maxReturn)
	t.line.expected.add(t)
	q.revision++
	q.expectFor(t, patience)
}

// maxReturn limits how long a start whose calls fail holds its agent's later ones back.
const maxReturn = 20 * time.Second

func (q *Queue) expectFor(t *Ticket, d time.Duration) {
	t.returns = q.now.Add(d)
	q.at(t.returns, func() {
		if !q.now.Before(t.returns) {
			q.arrive(t)
		}
	})
}

// clockSlack is by how much a client's account of its wait may exceed the leader's, because its first call was slow.
const clockSlack = 2 * time.Second

func (q *Queue) backdate(t *Ticket, since time.Time) {
	q.arrive(t)
	t.setContends(false)
	t.Since = since
	t.refresh()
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
		for _, n := range l.needs {
			n.reconsider()
		}
	}
}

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
	known := q.lineOf(s).byID[s.ID] != nil
	t := q.Expect(s, since, offerLife)
	if t == nil {
		return
	}
	if !known {
		q.settle(t.line)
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

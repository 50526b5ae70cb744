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

// Attend adds a ticket to a watch. One that is unknown is expected and due, unless the family has too many.
func (q *Queue) Attend(w *Watch, s Start, since time.Time) {
	known := q.lineOf(s).byID[s.ID] != nil
	t := q.Expect(s, since, Lease)
	if t == nil {
		return
	}
	if !known {
		q.settle(t.line)
	}
	w.tickets = append(w.tickets, t)
	t.watch, t.renewed = w, true
	t.refresh()
}

// EndWatch begins a lease for its tickets. A client cancels a watch to replace it or to give up, so that lease does
// not count as renewed. The tickets end with their leases, because the next watch would restore them.
func (q *Queue) EndWatch(w *Watch, cancelled bool) {
	w.ended = true
	for _, t := range w.tickets {
		if t.watch == w && !t.inCall {
			t.renewed = !cancelled
			t.grant(Lease, Lease)
		}
	}
}

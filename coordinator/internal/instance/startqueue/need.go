package startqueue

import (
	"iter"
	"slices"
	"time"
)

// These limit the different needs of one family, and the total length of their keys. A start with a further one
// keeps its age, but does not contend.
const maxNeeds, maxNeedBytes = 1024, 2 << 20

// Need is shared by an agent's waiting starts that the same runners could take.
type Need struct {
	// Owner belongs to the caller.
	Owner any

	q          *Queue
	key        string
	line       *line
	runners    map[*runner]bool
	tickets    map[*Ticket]bool
	contenders int
}

// Waiting counts its starts that still wait.
func (n *Need) Waiting(now time.Time) (count int) {
	for t := range n.tickets {
		if t.Waits(now) {
			count++
		}
	}
	return count
}

// Includes reports whether a runner could take its starts.
func (n *Need) Includes(name string) bool { return n.runners[n.q.runners[name]] }

// Needs lists those of all agents.
func (q *Queue) Needs() iter.Seq[*Need] {
	return func(yield func(*Need) bool) {
		for _, l := range q.lines {
			for _, n := range l.needs {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// FindNeed returns an agent's need, or nil.
func (t *Ticket) FindNeed(key string) *Need { return t.line.needs[key] }

// SetRunners says which runners could take a need's starts, if they had capacity.
func (n *Need) SetRunners(names []string) {
	able := make(map[*runner]bool, len(names))
	for _, name := range names {
		able[n.q.runner(name)] = true
		n.AddRunner(name)
	}
	for r := range n.runners {
		if !able[r] {
			n.removeRunner(r)
		}
	}
}

// AddRunner adds one to those of SetRunners.
func (n *Need) AddRunner(name string) {
	if r := n.q.runner(name); len(n.tickets) > 0 && !n.runners[r] {
		n.runners[r], r.needs[n], n.q.changed[r] = true, true, true
	}
}

func (n *Need) removeRunner(r *runner) {
	delete(n.runners, r)
	delete(r.needs, n)
	if r.reserved != nil && r.reserved.need == n {
		r.unreserve()
	}
	n.q.changed[r] = true
}

// Review makes a need's starts try again without an offer, because their result may have changed.
func (n *Need) Review() {
	for t := range n.tickets {
		t.Retry()
	}
}

// Contenders lists the starts that keep their turn, oldest first.
func (n *Need) Contenders() (tickets []*Ticket) {
	for t := range n.tickets {
		if t.contends {
			tickets = append(tickets, t)
		}
	}
	slices.SortFunc(tickets, byAge)
	return tickets
}

// Retry makes a start try again without an offer.
func (t *Ticket) Retry() {
	if !t.needsRetry {
		t.needsRetry = true
		t.q.woken = append(t.q.woken, t)
	}
}

// join reports whether the ticket has the need afterwards.
func (t *Ticket) join(key string) bool {
	l := t.line
	if t.need != nil && t.need.key == key {
		return true
	}
	t.part()
	if l.needs[key] == nil {
		if l.family.needs >= maxNeeds || l.family.needBytes+len(key) > maxNeedBytes {
			return false
		}
		l.family.needs++
		l.family.needBytes += len(key)
		l.needs[key] = &Need{q: t.q, key: key, line: l, runners: map[*runner]bool{}, tickets: map[*Ticket]bool{}}
	}
	t.need = l.needs[key]
	t.need.tickets[t] = true
	return true
}

// part ends a ticket's wait.
func (t *Ticket) part() {
	n := t.need
	if n == nil {
		return
	}
	t.setContends(false)
	t.need = nil
	if delete(n.tickets, t); len(n.tickets) == 0 {
		delete(n.line.needs, n.key)
		n.line.family.needs--
		n.line.family.needBytes -= len(n.key)
		for r := range n.runners {
			delete(r.needs, n)
		}
		clear(n.runners)
	}
}

// Dismiss ends the wait of a need's starts whose clients are away. They keep their age.
func (n *Need) Dismiss() {
	for t := range n.tickets {
		if !t.contends && !t.attended() {
			t.Pause()
		}
	}
}

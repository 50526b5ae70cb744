package startqueue

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// offerLife is how long a runner waits for the ticket whose turn it is.
const offerLife = 3 * time.Second

// Ask reports whether a start may call a runner now. If others wait for that, they get their turn after patience.
// If it may not, why is the refusal that holds for it, or nil if it is only not its turn.
func (t *Ticket) Ask(name string, size Size, patience time.Duration) (may bool, why error) {
	r := t.q.runner(name)
	if t.size != size {
		t.setContends(false)
		t.size = size
	}
	r.reclaimFor(t)
	contested := r.contested(t)
	if r.offer != t && (t.line.awaitsOlder(t) || contested && !r.admits(t)) {
		if m := r.markFor(t.Agent, size); m != nil {
			why = m.err
		}
		return false, why
	}
	t.epoch = r.epoch
	if t.offer != r {
		t.release()
	}
	if r.offer == t || r.offer == nil && (contested || t.contends) {
		r.give(t, patience)
	}
	return true, nil
}

// yields reports whether other agents' starts precede a ticket, because its family has just missed an offer.
func (t *Ticket) yields() bool { return !t.inCall && t.q.now.Before(t.line.family.yieldUntil) }

// yieldsTo reports whether a ticket gives up its offer for a start that calls. An agent's own starts keep their
// order, unless the ticket's client has made only one call.
func (t *Ticket) yieldsTo(caller *Ticket) bool {
	calledOnce := !t.renewed && t.watch == nil
	return t.yields() && (t.line != caller.line || calledOnce)
}

// reclaimFor withdraws an offer that yields to a start that calls. Contenders that do not yield still precede that start.
func (r *runner) reclaimFor(caller *Ticket) {
	if r.offer == nil || !r.offer.yieldsTo(caller) {
		return
	}
	r.offer.release()
	if next := r.choose(); next != nil && !next.yieldsTo(caller) {
		r.offerTo(next)
	}
}

// admits decides for a start that has no offer. No contender could use one, or it would have it.
func (r *runner) admits(t *Ticket) bool {
	if r.offer != nil || r.keptFrom(t) {
		return false
	}
	if m := r.markFor(t.Agent, t.size); m == nil || m == r.full {
		return m == nil
	}
	sameSize := func(other *Ticket) bool { return other != t && other.size == t.size && other.wants(r) }
	return !slices.ContainsFunc(*t.line.listOf(t), sameSize)
}

// keptFrom reports whether r is kept for a reservation or for begun work.
func (r *runner) keptFrom(t *Ticket) bool {
	if t.size.Begun {
		return false
	}
	return r.reserved != nil && r.reserved != t || slices.ContainsFunc(t.line.begun, func(other *Ticket) bool { return other.wants(r) })
}

// suits reports whether r could be offered to a contender.
func (r *runner) suits(t *Ticket) bool {
	return t.offer == nil && r.markFor(t.Agent, t.size) == nil && t.wants(r) && !t.line.awaitsOlder(t) && !r.keptFrom(t)
}

// seek marks the runners that a contender could be offered.
func (q *Queue) seek(t *Ticket) {
	for r := range t.need.runners {
		if r.offer == nil && r.suits(t) {
			q.changed[r] = true
		}
	}
}

// Dispatch makes the offers that are possible. It returns the tickets that have become due.
func (q *Queue) Dispatch() (woken []*Ticket) {
	if len(q.changed) > 0 {
		for _, r := range slices.SortedFunc(maps.Keys(q.changed), func(a, b *runner) int { return cmp.Compare(a.name, b.name) }) {
			if t := r.choose(); t != nil {
				r.offerTo(t)
			}
		}
		clear(q.changed)
	}
	woken, q.woken = q.woken, nil
	return woken
}

func (r *runner) choose() *Ticket {
	if r.offer != nil || !r.contested(nil) {
		return nil
	}
	var yielding *Ticket
	for _, l := range r.q.round() {
		t := l.firstFor(r)
		if t != nil && !t.yields() {
			return t
		}
		yielding = cmp.Or(yielding, t)
	}
	return yielding
}

// firstFor returns the agent's first contender that r could be offered to, or nil.
func (l *line) firstFor(r *runner) *Ticket {
	if at := slices.IndexFunc(l.begun, r.suits); at >= 0 {
		return l.begun[at]
	}
	if r.full != nil || !l.waitsFor(r) {
		return nil
	}
	if at := slices.IndexFunc(l.fresh, r.suits); at >= 0 {
		return l.fresh[at]
	}
	return nil
}

func (l *line) waitsFor(r *runner) bool {
	for _, n := range l.needs {
		if n.runners[r] {
			return true
		}
	}
	return false
}

// offerTo wakes a contender. A client that polls learns of the offer only with its next call, so it has its whole lease.
func (r *runner) offerTo(t *Ticket) {
	life := offerLife
	if !t.inCall && t.watch == nil {
		life = Lease
	}
	r.give(t, life)
	r.q.woken = append(r.q.woken, t)
}

func (r *runner) give(t *Ticket, life time.Duration) {
	if r.offer != t {
		r.offer, t.offer = t, r
		t.line.offers++
	}
	lapses := r.q.now.Add(life)
	r.lapses = lapses
	r.q.at(lapses, func() {
		if r.offer == t && r.lapses.Equal(lapses) {
			t.lapse()
		}
	})
}

// lapse lets others pass a ticket that has not used its offer, if it has one. It stays due.
func (t *Ticket) lapse() {
	if t.offer == nil {
		return
	}
	if !t.inCall { // a slow call is still using its offer
		t.q.useTurn(t.Start)
		t.line.family.yieldUntil = t.q.now.Add(Lease)
	}
	t.missedOffer, t.needsRetry = true, true
	t.release()
	t.setContends(false)
}

func (t *Ticket) release() {
	r := t.offer
	if r == nil {
		return
	}
	r.offer, t.offer, t.q.changed[r] = nil, nil, true
	t.line.offers--
}

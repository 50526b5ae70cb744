package startqueue

import "time"

const (
	// A runner that reports freed capacity is still asked again, because some of its rules depend on time.
	// One that does not is asked often.
	recheckFull, recheckSize, recheckUnreported = 5 * time.Minute, 20 * time.Second, 500 * time.Millisecond
	// refusalLife is how long a runner counts as refusing although nothing waits for it, and is not offered to a start that it has declined.
	refusalLife = 5 * time.Second
	// maxPassed is the number of refusals, each caused by later starts, after which a start reserves a runner.
	maxPassed = 4
)

// Refusal is a runner's lack of capacity.
type Refusal struct {
	Err error
	// Full says that it has no place for anybody. Reported says that it reports when the refusal may no longer hold.
	Full, Reported bool
	// Passed says that the start would fit without those that began while it waited.
	Passed bool
}

type class struct {
	agent string
	size  Size
}

// mark is a refusal that still holds.
type mark struct{ err error }

type runner struct {
	q     *Queue
	name  string
	needs map[*Need]bool
	// epoch changes when it frees capacity. places then has how many starts fit at most, or is negative if unknown.
	epoch  uint64
	places int
	full   *mark
	closed map[class]*mark
	// lastFull is its latest refusal for places, and refused the time of any.
	lastFull error
	refused  time.Time

	offer    *Ticket
	lapses   time.Time
	reserved *Ticket
}

func (q *Queue) runner(name string) *runner {
	if q.runners[name] == nil {
		q.runners[name] = &runner{q: q, name: name, needs: map[*Need]bool{}, places: -1, closed: map[class]*mark{}}
	}
	return q.runners[name]
}

// contested reports whether a ticket other than t waits for r. t may be nil.
func (r *runner) contested(t *Ticket) bool {
	for n := range r.needs {
		if n.contenders > 1 || n.contenders == 1 && (t == nil || t.need != n || !t.contends) {
			return true
		}
	}
	return false
}

// markFor returns the refusal that holds for a start, or nil.
func (r *runner) markFor(agent string, size Size) *mark {
	if r.full != nil && !size.Begun {
		return r.full
	}
	return r.closed[class{agent, size}]
}

// Freed ends a runner's refusals. places is how many starts fit at most, or negative if that is unknown.
func (q *Queue) Freed(name string, places int) {
	r := q.runner(name)
	r.epoch, r.places, r.full = q.next(), places, nil
	clear(r.closed)
	q.changed[r] = true
}

// KeepRunners forgets the runners that no longer exist.
func (q *Queue) KeepRunners(exists func(name string) bool) {
	for name, r := range q.runners {
		if len(r.needs) == 0 && r.offer == nil && !exists(name) {
			delete(q.runners, name)
		}
	}
}

// Refuses reports whether a runner has refused a start recently, or while the present ones have waited for it.
func (q *Queue) Refuses(name string) bool {
	r := q.runners[name]
	return r != nil && !r.refused.IsZero() && (q.now.Sub(r.refused) < refusalLife || r.contested(nil))
}

// Started records that a runner has taken a start. The agent's other starts of its group then continue begun work.
func (t *Ticket) Started(name string) {
	r, l := t.q.runner(name), t.line
	t.q.useTurn(t.Start)
	delete(r.closed, class{t.Agent, t.size})
	if !t.size.Begun {
		r.full = nil
	}
	if t.epoch == r.epoch && r.places > 0 {
		if r.places--; r.places == 0 && r.lastFull != nil { // a needless offer would let the next ticket pass on another runner
			r.markFull(r.lastFull, recheckSize)
		}
	}
	t.q.changed[r] = true
	t.Pause()
	t.q.arrive(t)
	if t.size.Group == "" {
		return
	}
	for other := range l.all {
		if other.need != nil && other.size.Group == t.size.Group && !other.size.Begun {
			other.Retry()
		}
	}
}

// Refused records a runner's answer. The ticket keeps its offer until it waits, so that no later one gets it meanwhile.
func (t *Ticket) Refused(name string, why Refusal) {
	r := t.q.runner(name)
	r.refused = t.q.now
	if why.Full {
		r.lastFull = why.Err
	} else {
		t.q.notePassed(t, r, why.Passed)
	}
	if t.epoch != r.epoch { // it may have freed capacity since
		return
	}
	if why.Full {
		r.markFull(why.Err, recheckFull)
	}
	if why.Full && !t.size.Begun {
		return
	}
	life := recheckUnreported
	if why.Reported {
		life = recheckSize
	}
	key, m := class{t.Agent, t.size}, &mark{why.Err}
	r.closed[key] = m
	t.q.at(t.q.now.Add(life), func() {
		if r.closed[key] == m {
			delete(r.closed, key)
			t.q.changed[r] = true
		}
	})
}

func (r *runner) markFull(err error, life time.Duration) {
	m := &mark{err}
	r.full = m
	r.q.at(r.q.now.Add(life), func() {
		if r.full == m {
			r.full, r.q.changed[r] = nil, true
		}
	})
}

// Declined records that a runner cannot take a start for another reason than capacity.
func (t *Ticket) Declined(name string) {
	r := t.q.runner(name)
	if t.declined == nil {
		t.declined = map[*runner]bool{}
	}
	t.declined[r] = true
	if r.reserved == t {
		r.unreserve()
	}
	if t.offer == r {
		t.release()
	}
	t.q.at(t.q.now.Add(refusalLife), func() {
		delete(t.declined, r)
		t.q.changed[r] = true
	})
}

func (q *Queue) notePassed(t *Ticket, r *runner, passed bool) {
	if !passed {
		if r.reserved == t {
			r.unreserve()
		}
		return
	}
	own := t.line.reserved
	t.passed++
	if t.passed < maxPassed || !t.contends || r.reserved != nil && r != own {
		return
	}
	if own != nil {
		if byAge(own.reserved, t) <= 0 {
			return
		}
		own.unreserve()
	}
	r.reserved, t.line.reserved = t, r
}

func (r *runner) unreserve() {
	r.reserved.line.reserved, r.reserved = nil, nil
	r.q.changed[r] = true
}

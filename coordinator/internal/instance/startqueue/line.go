package startqueue

import (
	"slices"
	"time"

	"skerry.internal/coordinator/internal/fleet/schedule"
)

type family struct {
	name string
	// These count what its agents have. Limits apply here, because an agent can make children at will.
	lines, tickets, needs, needBytes int
	// yieldUntil is one lease after one of its tickets last missed an offer between calls.
	yieldUntil time.Time
}

// line has the tickets of one agent.
type line struct {
	party schedule.Party
	// offers counts those in flight.
	offers int
	family *family
	all    map[*Ticket]bool
	byID   map[uint64]*Ticket
	needs  map[string]*Need
	// begun and fresh contend. These three lists are by age.
	begun, fresh, expected list
	// reserved is the runner that one of its tickets has reserved, or nil.
	reserved *runner
	// settles is when the order of its starts counts as known, or zero if that was never in doubt.
	settles time.Time
}

func (l *line) listOf(t *Ticket) *list {
	if t.size.Begun {
		return &l.begun
	}
	return &l.fresh
}

func (l *line) count() int { return len(l.begun) + len(l.fresh) }

// ahead counts the contenders that precede t.
func (l *line) ahead(t *Ticket) int {
	n, _ := slices.BinarySearchFunc(*l.listOf(t), t, byAge)
	if !t.size.Begun {
		n += len(l.begun)
	}
	return n
}

// awaitsOlder reports whether a start that precedes t may have yet to return to this leader.
func (l *line) awaitsOlder(t *Ticket) bool {
	return !t.size.Begun && (t.q.now.Before(l.settles) || len(l.expected) > 0 && byAge(l.expected[0], t) < 0)
}

func (l *line) reconsider() {
	for _, n := range l.needs {
		n.reconsider()
	}
}

type list []*Ticket

func (l *list) add(t *Ticket) {
	at, _ := slices.BinarySearchFunc(*l, t, byAge)
	*l = slices.Insert(*l, at, t)
}

func (l *list) remove(t *Ticket) {
	if at, found := slices.BinarySearchFunc(*l, t, byAge); found {
		*l = slices.Delete(*l, at, at+1)
	}
}

func (q *Queue) lineOf(s Start) *line {
	if l := q.lines[s.Agent]; l != nil {
		return l
	}
	arrived := schedule.Party{Agent: s.Agent}
	if q.projects[s.Project] == 0 {
		arrived.Project = s.Project
	}
	q.projects[s.Project]++
	f := q.families[s.Family]
	if f == nil {
		arrived.Family = s.Family
		f = &family{name: s.Family}
		q.families[s.Family] = f
	}
	f.lines++
	q.turns.Served(q.now, arrived, false) // a new party joins the end of its round
	l := &line{party: s.party(), family: f, all: map[*Ticket]bool{}, byID: map[uint64]*Ticket{}, needs: map[string]*Need{}}
	q.lines[s.Agent] = l
	return l
}

func (q *Queue) dropIfEmpty(l *line) {
	if len(l.all) > 0 {
		return
	}
	delete(q.lines, l.party.Agent)
	q.projects[l.party.Project]--
	if q.projects[l.party.Project] == 0 {
		delete(q.projects, l.party.Project)
	}
	if l.family.lines--; l.family.lines == 0 {
		delete(q.families, l.family.name)
	}
}

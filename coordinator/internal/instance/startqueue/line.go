package startqueue

import (
	"cmp"
	"slices"
	"time"
)

// share is the state of one party in a round.
type share struct {
	// turn is lowest for the one that was served longest ago. An offer counts as a turn until it fails.
	turn   uint64
	offers int
}

func (s share) compare(other share) int {
	return cmp.Or(cmp.Compare(s.offers, other.offers), cmp.Compare(s.turn, other.turn))
}

type family struct {
	share
	name string
	// These count what its agents have. Limits apply here, because an agent can make children at will.
	lines, tickets, needs, needBytes int
	// yieldUntil is one lease after one of its tickets last missed an offer between calls.
	yieldUntil time.Time
}

// line has the tickets of one agent.
type line struct {
	share
	agent  string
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

func byTurn(a, b *line) int {
	return cmp.Or(a.family.compare(b.family.share), a.compare(b.share))
}

// useTurn puts the agent and its family last in their rounds.
func (q *Queue) useTurn(l *line) {
	l.turn = q.next()
	l.family.turn = q.next()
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

// round returns the lines that contend, in the order of their turns.
func (q *Queue) round() []*line {
	lines := make([]*line, 0, len(q.lines))
	for _, l := range q.lines {
		if l.count() > 0 {
			lines = append(lines, l)
		}
	}
	slices.SortFunc(lines, byTurn)
	return lines
}

// Position counts from 1. It is exact if all contenders want the same runners and fit.
func (t *Ticket) Position() int {
	own, rounds := t.line, t.line.ahead(t)
	inFamily, others := rounds, map[*family]int{}
	for _, l := range t.q.lines {
		if l.family != own.family {
			others[l.family] += l.count()
		} else if l != own {
			inFamily += servedWithin(rounds, l.count(), l.compare(own.share))
		}
	}
	ahead := inFamily
	for f, count := range others {
		ahead += servedWithin(inFamily, count, f.compare(own.family.share))
	}
	return ahead + 1
}

// servedWithin counts the starts of another party that precede one's own in the given round. order compares their turns.
func servedWithin(round, count, order int) int {
	if order < 0 {
		round++
	}
	return min(round, count)
}

func (q *Queue) lineOf(s Start) *line {
	if l := q.lines[s.Agent]; l != nil {
		return l
	}
	f := q.families[s.Family]
	if f == nil {
		f = &family{share: share{turn: q.next()}, name: s.Family}
		q.families[s.Family] = f
	}
	f.lines++
	l := &line{share: share{turn: q.next()}, agent: s.Agent, family: f, all: map[*Ticket]bool{}, byID: map[uint64]*Ticket{}, needs: map[string]*Need{}}
	q.lines[s.Agent] = l
	return l
}

func (q *Queue) dropIfEmpty(l *line) {
	if len(l.all) > 0 {
		return
	}
	delete(q.lines, l.agent)
	if l.family.lines--; l.family.lines == 0 {
		delete(q.families, l.family.name)
	}
}

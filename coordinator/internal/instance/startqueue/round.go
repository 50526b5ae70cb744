package startqueue

import "skerry.internal/coordinator/internal/fleet/schedule"

func (s Start) party() schedule.Party {
	return schedule.Party{Project: s.Project, Family: s.Family, Agent: s.Agent}
}

// useTurn puts a start's agent, family and project last in their rounds.
func (q *Queue) useTurn(s Start) { q.turns.Served(q.now, s.party(), false) }

// round returns the lines that contend, in the order of their turns.
func (q *Queue) round() []*line {
	return q.byTurn(func(l *line) bool { return l.count() > 0 })
}

// byTurn returns some lines in the scheduler's order. An offer counts as a turn until it fails.
func (q *Queue) byTurn(include func(*line) bool) (lines []*line) {
	var requests []*schedule.Request
	next := map[*schedule.Request]*line{}
	for _, l := range q.lines {
		for range l.offers {
			requests = append(requests, &schedule.Request{Party: l.party})
		}
		if include(l) {
			r := &schedule.Request{Party: l.party, ID: l.party.Agent}
			requests, next[r] = append(requests, r), l
		}
	}
	q.turns.Order(q.now, requests)
	for _, r := range requests {
		if l := next[r]; l != nil {
			lines = append(lines, l)
		}
	}
	return lines
}

// Position counts from 1. It is exact if all contenders want the same runners and fit.
func (t *Ticket) Position() int {
	own := t.line.party
	lines := t.q.byTurn(func(l *line) bool { return l.count() > 0 || l == t.line })
	ahead := t.line.ahead(t)
	ahead += servedBefore(lines, ahead, own.Agent, func(p schedule.Party) (string, bool) { return p.Agent, p.Family == own.Family })
	ahead += servedBefore(lines, ahead, own.Family, func(p schedule.Party) (string, bool) { return p.Family, p.Project == own.Project })
	ahead += servedBefore(lines, ahead, own.Project, func(p schedule.Party) (string, bool) { return p.Project, true })
	return ahead + 1
}

// servedBefore counts the starts that the other parties of one level get before the party own has its turn after so many
// rounds. partyOf returns a line's party at that level, and whether it competes there with own.
func servedBefore(lines []*line, rounds int, own string, partyOf func(schedule.Party) (name string, competes bool)) (served int) {
	counts, turns, ownSeen := map[string]int{}, map[string]int{}, false
	for _, l := range lines {
		name, competes := partyOf(l.party)
		ownSeen = ownSeen || name == own
		if !competes || name == own {
			continue
		}
		if _, seen := counts[name]; !seen && !ownSeen {
			turns[name] = 1
		}
		counts[name] += l.count()
	}
	for name, count := range counts {
		served += min(rounds+turns[name], count)
	}
	return served
}

package schedule

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// halfLife is how soon half of a party's use of chips is forgotten.
	halfLife = 24 * time.Hour
	// foreseen is the use that a chip is charged with ahead, so that the grants of one moment go to many parties.
	foreseen = time.Minute
	// priorityAge is the waiting time that one level of priority is worth, as on a runner.
	priorityAge = 30 * time.Minute
	// turnLife is how long the last turn of a party without recent use is remembered.
	turnLife = time.Hour
)

// Party is whose share a request counts against.
type Party struct{ Project, Family, Agent string }

// level is a part of a Party.
type level int

const (
	projects level = iota
	families
	agents
)

type accountKey struct {
	level level
	name  string
}

func (p Party) keys() [3]accountKey {
	return [3]accountKey{{projects, p.Project}, {families, p.Family}, {agents, p.Agent}}
}

// account is the recent use of one project, family or agent.
type account struct {
	// used is in chip-seconds, and was true at usedAt.
	used   float64
	usedAt time.Time
	held   int
	// turn is highest for the account that was served last, at servedAt. Requests for chips have their
	// own, or a party that often gets chips would always be last for everything else.
	turn, chipTurn uint64
	servedAt       time.Time
}

func (a account) usage(now time.Time) float64 {
	elapsed := max(now.Sub(a.usedAt), 0).Seconds()
	kept := math.Exp2(-elapsed / halfLife.Seconds())
	return a.used*kept + float64(a.held)*(1-kept)*halfLife.Seconds()/math.Ln2
}

// shares has the accounts of all parties.
type shares struct {
	accounts map[accountKey]account
	turns    uint64
	// weights are those of projects. The default is 1.
	weights map[string]float64
}

// hold adds to the chips that a party has. chips is negative when it releases some.
func (s *shares) hold(now time.Time, p Party, chips int) {
	for _, key := range p.keys() {
		a := s.accounts[key]
		a.used, a.usedAt = a.usage(now), now
		a.held += chips
		s.accounts[key] = a
	}
}

func (s *shares) serve(now time.Time, p Party, chips bool) {
	s.turns++
	for _, key := range p.keys() {
		a := s.accounts[key]
		a.servedAt = now
		if chips {
			a.chipTurn = s.turns
		} else {
			a.turn = s.turns
		}
		s.accounts[key] = a
	}
}

func (s *shares) forget(now time.Time) {
	maps.DeleteFunc(s.accounts, func(_ accountKey, a account) bool {
		return a.held == 0 && a.usage(now) < 1 && now.Sub(a.servedAt) > turnLife
	})
}

func byAge(a, b *Request) int { return cmp.Or(a.age().Compare(b.age()), cmp.Compare(a.ID, b.ID)) }

// order sorts requests by when they would be served, if each fitted in its turn.
func (s *shares) order(now time.Time, requests []*Request) {
	slices.SortFunc(requests, byAge)
	byChips := slices.ContainsFunc(requests, func(r *Request) bool { return r.Chips > 0 })
	s.interleave(now, requests, agents, byChips)
	s.interleave(now, requests, families, byChips)
	s.interleave(now, requests, projects, byChips)
}

// interleave merges the requests of one level's parties, and keeps the order within each party.
func (s *shares) interleave(now time.Time, requests []*Request, at level, byChips bool) {
	type tagged struct {
		*Request
		// tag is what the party has had when it is this request's turn.
		tag  float64
		turn uint64
	}
	all := make([]tagged, len(requests))
	earlier := map[accountKey]int{}
	for i, r := range requests {
		key := r.keys()[at]
		a := s.accounts[key]
		all[i] = tagged{Request: r, tag: float64(earlier[key]), turn: a.turn}
		if byChips {
			all[i].turn = a.chipTurn
		}
		if !byChips || at == agents {
			earlier[key]++
			continue
		}
		all[i].tag = (a.usage(now) + float64(a.held+earlier[key])*foreseen.Seconds()) / s.weight(r, at)
		earlier[key] += r.Chips * r.nodes()
	}
	slices.SortStableFunc(all, func(a, b tagged) int { return cmp.Or(cmp.Compare(a.tag, b.tag), cmp.Compare(a.turn, b.turn)) })
	for i := range all {
		requests[i] = all[i].Request
	}
}

func (s *shares) weight(r *Request, at level) float64 {
	weight := r.FamilyWeight
	if at == projects {
		weight = s.weights[r.Project]
	}
	if weight > 0 && !math.IsInf(weight, 0) {
		return weight
	}
	return 1
}

package schedule

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
)

var modelSeed = flag.Uint64("schedule-seed", 0, "run only this seed of the random tests")

func eachSeed(t *testing.T, quick, long uint64, test func(t *testing.T, seed uint64)) {
	first, last := uint64(1), suitetest.Size(quick, long)
	if *modelSeed != 0 {
		first, last = *modelSeed, *modelSeed
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { test(t, seed) })
	}
}

// maxOldest is how long a job may be its family's oldest, unless the family yields to another. Each takes at most 5 minutes.
const maxOldest = time.Hour

// model keeps a cluster saturated with random jobs, and checks each plan.
type model struct {
	*cluster
	parties []Party
	// foreign adds claims that do not pass the leader, and outages disconnects runners.
	foreign, outages bool
}

// TestRandomPlans gives each seed another mix of foreign claims, outages, limits of families and parties.
//
//skerry:test slow
func TestRandomPlans(t *testing.T) {
	eachSeed(t, 16, 64, func(t *testing.T, seed uint64) {
		m := &model{cluster: newCluster(t, seed, 8, 8, 4, 2), foreign: seed&1 != 0, outages: seed&2 != 0, parties: []Party{partyOf("ann")}}
		if seed&4 == 0 {
			m.parties = []Party{partyOf("p/f/ann"), partyOf("p/f/kid"), partyOf("p/g/bob"), partyOf("q/h/cy")}
		}
		if seed&8 != 0 {
			m.runners[0].perFamily = 4
		}
		m.planned = m.checkPlan
		for m.now.Sub(epoch) < 4*time.Hour {
			m.act()
			m.tick()
			m.checkWaits()
		}
		m.checkEnd()
	})
}

func (m *model) oneIn(n int) bool { return m.random.IntN(n) == 0 }

func (m *model) act() {
	party, r := m.parties[m.random.IntN(len(m.parties))], m.runners[m.random.IntN(len(m.runners))]
	if m.oneIn(10) && m.waitsOf(party) < 12/len(m.parties) {
		m.submitRandom(party)
	}
	if m.foreign && m.oneIn(200) && len(r.claims) < 8 {
		length := time.Second + m.upTo(3*time.Minute)
		r.add(&modelClaim{Claim: Claim{ID: m.newID(), Party: party, Chips: 1 + m.random.IntN(2)}, length: length, limit: length * time.Duration(m.random.IntN(3))})
	}
	if m.outages && m.oneIn(200) {
		m.disconnect(r, time.Second+m.upTo(time.Minute))
	}
	if len(m.sent) > 0 && m.oneIn(30) { // its owner withdraws it, or dies
		if m.oneIn(2) {
			m.state.Withdraw(m.now, m.sent[0].ID)
			m.changed = true
		}
		m.sent = m.sent[1:]
	}
	if last := len(m.waiting) - 1; last >= 0 && m.oneIn(300) { // it is cancelled
		m.waiting, m.changed = m.waiting[:last], true
	}
}

func (m *model) submitRandom(party Party) {
	j := m.submit(party, []int{1, 1, 1, 2, 2, 4, 8}[m.random.IntN(7)], time.Second+m.upTo(5*time.Minute))
	able := slices.DeleteFunc(j.Runners[0], func(name string) bool { return m.runner(name).perFamily > 0 && m.runner(name).perFamily < j.Chips })
	m.random.Shuffle(len(able), func(a, b int) { able[a], able[b] = able[b], able[a] })
	j.Runners = [][]string{able[:1], able[1 : 1+m.random.IntN(len(able))]}
	if len(able) > 1 && m.oneIn(8) {
		j.Nodes, j.Others = 2+m.random.IntN(len(able)-1), able
	}
	if m.oneIn(8) { // an instance
		j.Limit = 0
	}
}

// coming counts the chips of the grants that have not reached a runner, for a family or for all.
func (m *model) coming(name, family string) (n int) {
	for _, j := range m.sent {
		if slices.Contains(j.runners, name) && (family == "" || j.Family == family) {
			n += j.Chips
		}
	}
	return n
}

func (m *model) checkPlan(decisions map[string]Decision) {
	granted := map[string]int{}
	for i, j := range m.waiting {
		d := decisions[j.ID]
		if d.Runners != nil && !j.accepts(d.Runners) || d.Busy && !m.foreign && !m.outages {
			m.fatalf("%+v got %+v", j.Request, d)
		}
		if d.Reserved != nil && (!j.Overdue(m.now) || !j.accepts(d.Reserved)) {
			m.fatalf("%+v reserves %q", j.Request, d.Reserved)
		}
		for _, name := range d.Runners {
			if !d.Busy {
				granted[name] += j.Chips
			}
		}
		m.checkReservation(j, d, i == 0)
	}
	for name, n := range granted {
		r := m.runner(name)
		// A foreign claim can have taken what the leader still sees as free.
		free := m.state.runners[name].Free
		if !m.foreign {
			free = r.chips - r.leased("")
		}
		if !m.foreign && n+m.coming(name, "") > free || n > free {
			m.fatalf("%d chips of %s are granted, but %d are free and %d promised", n, name, free, m.coming(name, ""))
		}
	}
}

// checkReservation holds a reservation to its time, if only backfilled work could delay it. That is so
// for the oldest job of the only agent.
func (m *model) checkReservation(j *job, d Decision, oldest bool) {
	if d.Reserved == nil || !oldest || len(m.parties) > 1 || m.foreign || m.outages {
		return
	}
	at := m.state.runners[d.Reserved[0]].reservation.at
	if !j.mustBegin.IsZero() && at.After(j.mustBegin.Add(PromiseLife)) && at.After(m.now.Add(PromiseLife)) {
		m.fatalf("the reservation of %+v has moved from %s to %s", j.Request, j.mustBegin.Sub(epoch), at.Sub(epoch))
	}
	// Until all of an agent's promises are redeemed, the leader may have matched them with the wrong leases.
	if certain := len(m.state.promises) == 0; certain && (j.mustBegin.IsZero() || at.Before(j.mustBegin)) {
		j.mustBegin = at
	}
}

// canBegin reports whether a runner truly has a job's chips free, and nothing explains why it does not get them.
func (m *model) canBegin(j *job, name string) bool {
	r := m.runner(name)
	queued := slices.ContainsFunc(r.claims, func(c *modelClaim) bool { return c.Waiting })
	limited := r.perFamily > 0 && r.leased(j.Family)+m.coming(name, j.Family)+m.keptOfLimit(j, r)+j.Chips > r.perFamily
	return r.returns.IsZero() && !queued && !limited && !m.state.Reserved(name) && r.leased("")+m.coming(name, "")+j.Chips <= r.chips
}

// keptOfLimit is the most that another overdue job of the same family can keep of a runner's limit.
func (m *model) keptOfLimit(j *job, r *modelRunner) (chips int) {
	for _, other := range m.waiting {
		wantsIt := slices.Contains(other.Runners[0], r.name) || slices.Contains(other.Runners[1], r.name) || slices.Contains(other.Others, r.name)
		if other != j && other.Family == j.Family && other.Overdue(m.now) && wantsIt {
			chips = max(chips, other.Chips)
		}
	}
	return chips
}

// yields reports whether a job's family gets no chips at present, and it or its project has had more than another.
func (m *model) yields(j *job) bool {
	own := j.keys()[families]
	behind := func(p Party) bool {
		at := projects
		if p.Project == j.Project {
			at = families
		}
		return m.used[p.keys()[at]] < m.used[j.keys()[at]]
	}
	return m.now.Sub(m.state.shares.accounts[own].servedAt) > 5*time.Minute && slices.ContainsFunc(m.parties, behind)
}

func (m *model) checkWaits() {
	for _, j := range m.waiting {
		can := func(name string) bool { return m.canBegin(j, name) }
		others := 0
		for _, name := range j.Others {
			if can(name) {
				others++
			}
		}
		j.idle += time.Second
		if !slices.ContainsFunc(j.Runners[0], can) && !slices.ContainsFunc(j.Runners[1], can) || others < j.Nodes {
			j.idle = 0
		}
		if j.idle > 2*PromiseLife+maxLag {
			m.fatalf("%+v has waited for %s beside free chips", j.Request, j.idle)
		}
		older := slices.ContainsFunc(m.waiting, func(other *job) bool { return other.Family == j.Family && other.ID < j.ID })
		if !older && !m.yields(j) {
			j.oldest += time.Second
		}
		if j.oldest > maxOldest {
			m.fatalf("%+v starves", j.Request)
		}
		if !j.mustBegin.IsZero() && m.now.After(j.mustBegin.Add(2*PromiseLife)) {
			m.fatalf("%+v had a reservation for %s", j.Request, j.mustBegin.Sub(epoch))
		}
	}
}

// checkEnd lets all jobs end. Nobody may be charged for chips afterwards.
func (m *model) checkEnd() {
	busy := func(r *modelRunner) bool { return len(r.claims)+len(r.reports) > 0 || !r.returns.IsZero() }
	for len(m.waiting)+len(m.sent) > 0 || !m.deadline.IsZero() || slices.ContainsFunc(m.runners, busy) {
		m.tick()
		m.checkWaits()
	}
	for key, a := range m.state.shares.accounts {
		if a.held != 0 {
			m.fatalf("%v still holds %d chips", key, a.held)
		}
	}
}

package schedule

import (
	"maps"
	"slices"
	"time"
)

// PromiseLife is how long chips are kept for a request that has not claimed them.
const PromiseLife = 5 * time.Second

// State is what the leader knows of chips, shares and promises.
type State struct {
	// NearestFirst, if set, sorts the runners with free chips by how well they suit a gang's first node.
	NearestFirst func(first string, others []string)

	shares   shares
	runners  map[string]*runner
	promises map[string]*promise
	// broken is by request.
	broken map[string]*brokenReservation
	// eldest is by family, as of the last plan.
	eldest map[string]*eldest
	// forgotten is when the accounts were last pruned.
	forgotten time.Time
}

type runner struct {
	Report
	// granted has the claims that a promise led to.
	granted map[string]bool
	// next is the first request that waited for it in the last plan, or nil.
	next *Request
	// reservation is that of the last plan, or nil.
	reservation *reservation
	// overtaken is the request whose chips went to a claim that the leader did not grant, or "".
	overtaken string
}

func (r *runner) reservedForOther(than *Request) bool {
	return r.reservation != nil && r.reservation.id != than.ID
}

// promise is a grant that some runners have not reported yet.
type promise struct {
	Request
	runners, unclaimed []string
	busy               bool
	// taken says that the request's owner has begun to use it.
	taken bool
	until time.Time
}

// New returns a State without runners.
func New() *State {
	return &State{shares: shares{accounts: map[accountKey]account{}}, runners: map[string]*runner{}, promises: map[string]*promise{},
		broken: map[string]*brokenReservation{}}
}

// SetWeights replaces the weights of projects.
func (s *State) SetWeights(weights map[string]float64) { s.shares.weights = weights }

// Order sorts requests by when they should be served.
func (s *State) Order(now time.Time, requests []*Request) { s.shares.order(now, requests) }

// Served uses a party's turn for chips, or for other capacity. Plan does that itself for its grants.
func (s *State) Served(now time.Time, p Party, chips bool) {
	s.shares.serve(now, p, chips)
	if now.Sub(s.forgotten) > turnLife {
		s.shares.forget(now)
		s.forgotten = now
	}
}

// Report replaces what is known of a runner.
func (s *State) Report(now time.Time, name string, report Report) {
	r := s.runners[name]
	if r == nil {
		r = &runner{}
		s.runners[name] = r
	}
	before := map[string]Claim{}
	for _, c := range r.Claims {
		before[c.ID] = c
		s.charge(now, c, -1)
	}
	granted := map[string]bool{}
	for _, c := range report.Claims {
		s.charge(now, c, 1)
		old, known := before[c.ID]
		granted[c.ID] = r.granted[c.ID] || !known && s.redeem(now, name, c)
		if newLease := !c.Waiting && (!known || old.Waiting); newLease && !granted[c.ID] {
			r.noteForeign(c, report.Free)
		}
	}
	r.Report, r.granted = report, granted
}

// Forget drops a runner that has disconnected, and the promises of its chips.
func (s *State) Forget(now time.Time, name string) {
	s.Report(now, name, Report{})
	lost := s.runners[name].reservation
	delete(s.runners, name)
	s.noteBroken(now, lost)
	for id, p := range s.promises {
		switch {
		case !p.taken && slices.Contains(p.runners, name):
			s.Withdraw(now, id)
		case slices.Contains(p.unclaimed, name): // a gang's other runners may have its ranks already
			s.release(now, p, name)
		}
	}
}

func (s *State) charge(now time.Time, c Claim, sign int) {
	if !c.Waiting {
		s.shares.hold(now, c.Party, sign*c.Chips)
	}
}

// redeem ends the promise that a new claim fulfils, and reports whether there was one. The leader
// does not know the ids of instances, ranks and commands that went straight to their runner.
func (s *State) redeem(now time.Time, runner string, c Claim) bool {
	fulfils := func(p *promise) bool {
		return p != nil && p.taken && p.Agent == c.Agent && p.Chips == c.Chips && slices.Contains(p.unclaimed, runner)
	}
	found := s.promises[c.ID]
	if !fulfils(found) {
		found = nil
		for _, id := range slices.Sorted(maps.Keys(s.promises)) {
			if p := s.promises[id]; fulfils(p) && (found == nil || p.until.Before(found.until)) {
				found = p
			}
		}
	}
	if found == nil {
		return false
	}
	s.release(now, found, runner)
	return true
}

// release ends a promise on one of its runners.
func (s *State) release(now time.Time, p *promise, runner string) {
	s.shares.hold(now, p.Party, -p.Chips)
	p.unclaimed = slices.DeleteFunc(p.unclaimed, func(name string) bool { return name == runner })
	if len(p.unclaimed) == 0 {
		delete(s.promises, p.ID)
	}
}

// noteForeign looks at a lease that the runner's own queue has granted. free is what it has left.
func (r *runner) noteForeign(c Claim, free int) {
	if kept := r.reservation; kept != nil && c.Chips > kept.spare && !endsBy(c.Until, kept.at) {
		r.overtaken = kept.id
		return
	}
	if r.next != nil && r.next.nodes() == 1 && free < r.next.Chips && r.next.Chips <= free+c.Chips {
		r.overtaken = r.next.ID
	}
}

// Take says that a request's owner begins to use its promise, which then outlasts the request.
// It returns the zero Decision if there is none.
func (s *State) Take(id string) Decision {
	p := s.promises[id]
	if p == nil {
		return Decision{}
	}
	p.taken = true
	return Decision{Runners: p.runners, Busy: p.busy}
}

// Withdraw ends a request's promise, if it has one.
func (s *State) Withdraw(now time.Time, id string) {
	if p := s.promises[id]; p != nil {
		s.shares.hold(now, p.Party, -p.Chips*len(p.unclaimed))
		delete(s.promises, id)
	}
}

// Promised reports whether a request has a promise.
func (s *State) Promised(id string) bool { return s.promises[id] != nil }

// Reserved reports whether the last plan kept a runner's chips for a request.
func (s *State) Reserved(name string) bool {
	return s.runners[name] != nil && s.runners[name].reservation != nil
}

// Deadline is when time alone can next change the plan for some requests. It is zero if it cannot.
func (s *State) Deadline(now time.Time, requests []*Request) (first time.Time) {
	note := func(t time.Time) {
		if t.After(now) && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	for _, p := range s.promises {
		note(p.until)
	}
	for _, b := range s.broken {
		note(b.until)
	}
	for _, e := range s.eldest {
		note(e.since.Add(maxPassed))
	}
	for _, r := range requests {
		note(r.Since.Add(r.ReserveAfter))
	}
	return first
}

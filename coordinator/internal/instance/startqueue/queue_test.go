package startqueue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestAgentsTakeTurnsAndFamiliesToo(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 3)
	for _, child := range []string{"x", "y", "z"} {
		s.ask(&job{name: child, agent: child, family: "bob"})
	}
	s.askAll("cy", 1)
	s.drain("ann1", "x", "cy1", "ann2", "y", "ann3", "z")
}

func TestAMemberPrecedesItsAgentsNewWork(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 1)
	s.askAll("bob", 1)
	s.ask(&job{name: "member", agent: "ann", size: Size{Group: "g", Begun: true}})
	s.drain("member", "bob1", "ann1")

	s = newSite(t, &host{name: "r", places: 9, memory: 10})
	s.ask(&job{agent: "ann", size: Size{Memory: 6}})
	s.ask(&job{name: "member", agent: "ann", size: Size{Memory: 6, Group: "g", Begun: true}})
	if s.ask(&job{name: "small", agent: "ann"}).host != nil || s.ask(&job{agent: "bob"}).host == nil {
		t.Error("want only the other agent's start to pass the member")
	}
	s.drain("member", "small")
}

func TestTheFirstMemberWakesTheOthers(t *testing.T) {
	s := fullSite(t)
	s.ask(&job{agent: "ann", size: Size{Group: "g"}})
	s.askAll("ann", 1)
	second := s.ask(&job{name: "second", agent: "ann", size: Size{Group: "g"}})
	second.size.Begun = true // as its next attempt finds
	s.end(s.started[0])
	s.drain("second", "ann1")
}

func TestSmallStartsPassALargeOneButDoNotStarveIt(t *testing.T) {
	h := &host{name: "r", places: 99, memory: 8}
	s := newSite(t, h)
	small := func() { s.ask(&job{agent: "bob", size: Size{Memory: 1}}) }
	for range 7 {
		small()
	}
	large := s.ask(&job{agent: "ann", size: Size{Memory: 8}})
	if small(); len(h.live) != 8 {
		t.Fatal("a small start did not pass")
	}
	ends := 0
	for ; large.host == nil && ends < 100; ends++ {
		small()
		s.end(h.live[0])
	}
	if most := 7 + maxPassed + 8; ends > most { // those before it, those that it lets pass, and one round of the runner
		t.Errorf("it started after %d ends, want at most %d", ends, most)
	}
}

func TestAStartThatCannotFitHoldsNobodyUp(t *testing.T) {
	s := newSite(t, &host{name: "r", places: 99, memory: 8})
	s.ask(&job{agent: "ann", size: Size{Memory: 5}})
	s.ask(&job{agent: "ann", size: Size{Memory: 5}})
	for n := range 50 {
		j := s.ask(&job{agent: "bob", size: Size{Memory: 1}})
		if j.host == nil {
			t.Fatalf("start %d waits", n)
		}
		s.pass(time.Minute)
		s.end(j)
	}
}

func TestWaitingAsksNoRunnerUntilItFrees(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 50)
	s.askAll("bob", 50)
	before := s.asks
	s.pass(recheckFull - time.Second)
	if s.end(s.started[0]); s.asks != before+1 {
		t.Errorf("%d calls for one freed place", s.asks-before)
	}
}

func TestAClientKeepsItsPlaceBetweenCalls(t *testing.T) {
	for name, c := range map[string]struct {
		// pauses are between its calls. A place is freed at the end of the last one.
		pauses []time.Duration
		gone   bool
		want   []string
	}{
		"a first pause":       {[]time.Duration{400 * time.Millisecond}, false, []string{"ann1", "ann2", "ann3"}},
		"a regular pause":     {[]time.Duration{5 * time.Second, 5 * time.Second}, false, []string{"ann1", "ann2", "ann3"}},
		"an unexpected pause": {[]time.Duration{30 * time.Second}, false, []string{"ann2", "ann1", "ann3"}},
		"a longer pause":      {[]time.Duration{time.Second, 6 * time.Second}, false, []string{"ann1", "ann2", "ann3"}},
		"no renewal yet":      {[]time.Duration{time.Second}, false, []string{"ann2", "ann1", "ann3"}},
		"a late renewal":      {[]time.Duration{Lease, time.Second}, false, []string{"ann2", "ann1", "ann3"}},
		"it had hung up":      {[]time.Duration{time.Millisecond}, true, []string{"ann2", "ann1", "ann3"}},
		"it was forgotten":    {[]time.Duration{2 * time.Minute}, false, []string{"ann2", "ann3", "ann1"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := fullSite(t)
			s.askAll("ann", 3)
			j := s.waiting[0]
			for i, pause := range c.pauses {
				j.ticket.Leave(time.Minute, c.gone)
				if s.pass(pause); i == len(c.pauses)-1 {
					s.end(s.started[0])
				}
				j.ticket = s.Enter(j.ticket.Start)
				j.ticket.Owner = j
				s.attempt(j, s.hosts)
			}
			if first := s.started[1].name; first != c.want[0] {
				t.Errorf("%s started first", first)
			}
			s.drain(c.want[1:]...)
		})
	}
}

func TestClientsThatCallRarelyDoNotBlockEachOther(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 2)
	jobs := slices.Clone(s.waiting)
	for _, j := range jobs {
		j.ticket.Leave(time.Minute, false)
	}
	for n := range 5 {
		if n == 4 {
			s.end(s.started[0])
		}
		s.pass(5 * time.Second) // each calls every 10 seconds
		s.poll(jobs[n%2])
	}
	if jobs[0].host == nil {
		t.Error("the free runner is kept for a start whose client calls too late")
	}
}

func TestAClientThatLeavesHoldsAPlaceBriefly(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 2)
	gone, next, w := s.waiting[0], s.waiting[1], &Watch{}
	gone.ticket.Leave(time.Minute, false)
	s.Attend(w, gone.ticket.Start, gone.asked)
	s.pass(2 * time.Minute)
	s.EndWatch(w, true)
	if s.end(s.started[0]); next.host != nil {
		t.Error("the place was not kept between two watches")
	}
	if s.pass(trialTime); next.host == nil {
		t.Error("the place is still kept")
	}
	if s.pass(Lease); len(s.lines) > 0 {
		t.Error("the ticket remains")
	}
}

func TestANewLeaderWaitsForOlderStarts(t *testing.T) {
	s := newSite(t, &host{name: "r", places: 9})
	s.Expect(Start{Agent: "ann", Family: "ann", ID: 2}, s.now.Add(-time.Minute), 7*time.Second)
	s.Expect(Start{Agent: "ann", Family: "ann", ID: 99}, s.now.Add(-time.Second), 7*time.Second)
	young := s.ask(&job{agent: "ann"})
	if old := s.ask(&job{agent: "ann"}); old.host == nil || young.host != nil || s.ask(&job{agent: "bob"}).host == nil {
		t.Error("want only the young start to wait")
	}
	if s.pass(7 * time.Second); young.host == nil {
		t.Error("it still waits for a start that does not return")
	}
}

// A watch that waited for the election understates the ages of its starts.
func TestANewLeaderLetsClientsCorrectTheirAges(t *testing.T) {
	s := newSite(t, &host{name: "r", places: 1})
	old, young := Start{Agent: "ann", Family: "ann", ID: 1}, Start{Agent: "ann", Family: "ann", ID: 2}
	began, late, next := s.now.Add(-time.Minute), &Watch{}, &Watch{}
	s.Attend(late, old, began.Add(1500*time.Millisecond))
	s.Attend(late, young, began.Add(time.Second))
	s.EndWatch(late, false)
	s.ids = 1
	s.ask(&job{name: "young", agent: "ann"})
	s.pass(300 * time.Millisecond)
	s.Attend(next, old, began)
	s.EndWatch(next, false)
	if s.pass(2 * time.Second); len(s.started) > 0 {
		t.Fatal("the young start has begun")
	}
	s.ids = 0
	if s.ask(&job{name: "old", agent: "ann"}).host == nil {
		t.Fatal("the old start still waits")
	}
	s.drain("young")
}

func TestAStartWhoseRunnerStaysAwayHoldsOthersBackBriefly(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 1)
	away := s.waiting[0].ticket
	failFor := func(seconds int) {
		for range seconds {
			s.Enter(away.Start)
			away.Interrupt()
			away.Leave(time.Minute, false)
			s.pass(time.Second)
		}
	}
	away.Leave(time.Minute, false)
	failFor(1)
	s.end(s.started[0])
	for _, limit := range []time.Duration{maxReturn, offerLife} {
		later := s.ask(&job{agent: "ann"})
		if later.host != nil {
			t.Fatal("a later start was not held back")
		}
		if failFor(int(limit.Seconds())); later.host == nil {
			t.Fatalf("a later start waits for more than %s", limit)
		}
		s.end(later)
		failFor(60)
		s.Connecting("other")
	}
}

func TestARunnerThatReturnsIsOfferedToTheStartThatLostIt(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 2)
	s.waiting[0].ticket.Declined("r")
	s.Connecting("r")
	s.drain("ann1", "ann2")
}

func TestAnUnusedOfferLapses(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 2)
	slow, w := s.waiting[0], &Watch{}
	slow.ticket.Leave(time.Minute, false)
	s.Attend(w, slow.ticket.Start, slow.asked)
	s.end(s.started[0])
	if s.pass(offerLife); len(s.started) != 2 || len(w.Due()) != 1 {
		t.Errorf("%d have started, and %v are due", len(s.started), w.Due())
	}
}

func TestUnusedOffersDelayAnotherAgentOnce(t *testing.T) {
	// Each of these ends a job's first call, and then never uses an offer.
	clients := map[string]func(*site, *job){
		"watched":                      func(s *site, j *job) { s.Attend(&Watch{}, j.ticket.Start, j.asked) },
		"abandoned after a repetition": func(s *site, j *job) { s.poll(j) },
		"abandoned":                    func(*site, *job) {},
	}
	for name, client := range clients {
		for _, size := range []struct{ starts, agents int }{{40, 1}, {40, 40}, {1000, 1}, {1000, 40}} {
			t.Run(fmt.Sprint(name, size), func(t *testing.T) {
				s := newSite(t, &host{name: "r", places: 5})
				s.askAll("first", 5)
				for n := range size.starts {
					j := s.ask(&job{agent: fmt.Sprint("child", n%size.agents), family: "ann"})
					j.ticket.Leave(time.Minute, false)
					client(s, j)
				}
				s.askAll("bob", 3)
				for _, j := range slices.Clone(s.started) {
					s.end(j)
				}
				if s.pass(Lease); len(s.started) != 8 {
					t.Fatalf("%d of bob's 3 starts have begun", len(s.started)-5)
				}
				if s.ask(&job{agent: "bob"}).host == nil {
					t.Error("a new start waits for a further offer")
				}
				if s.ask(&job{agent: "sibling", family: "ann"}).host == nil {
					t.Error("another agent of the family waits for a further offer")
				}
			})
		}
	}
}

func TestAFamilyThatMissedAnOfferKeepsItsOrderAndGetsTurnsAgain(t *testing.T) {
	s := fullSite(t)
	s.askAll("ann", 2)
	watched := slices.Clone(s.waiting)
	for _, j := range watched {
		j.ticket.Leave(time.Minute, false)
		s.Attend(&Watch{}, j.ticket.Start, j.asked)
	}
	s.end(s.started[0])
	s.pass(offerLife) // the first misses its offer
	if s.ask(&job{agent: "ann"}).host != nil {
		t.Fatal("the agent's later start has passed")
	}
	s.askAll("bob", 3)
	s.pass(Lease)
	s.end(s.started[1])
	if len(s.started) != 2 || watched[1].ticket.Offer() == "" {
		t.Error("the family still yields")
	}
}

func TestRetriesWithNewKeysDoNotBlockEachOther(t *testing.T) {
	s := fullSite(t)
	for n := 0; len(s.started) == 1; n++ {
		if n == 20 {
			t.Fatal("the runner is always kept for a start that was given up")
		}
		if j := s.ask(&job{agent: "ann"}); j.host == nil {
			j.ticket.Leave(time.Minute, false)
		}
		if n == 0 {
			s.end(s.started[0])
		}
		s.pass(100 * time.Millisecond)
	}
}

func TestI10AFamilysTicketsAndNeedsAreLimited(t *testing.T) {
	s := newSite(t)
	child := func(n int) Start { return Start{Agent: fmt.Sprint("child", n%7), Family: "ann", ID: uint64(n + 1)} }
	for n := range maxNeeds + 1 {
		ticket := s.Enter(child(n))
		if waits := ticket.Wait(fmt.Sprint(n), Size{}) != nil; waits != (n < maxNeeds) {
			t.Fatalf("need %d: waits is %t", n, waits)
		}
		ticket.Leave(time.Minute, false)
	}
	for n := range MaxTickets + 1 {
		if known := s.Expect(child(n), s.now, time.Minute) != nil; known != (n < MaxTickets) {
			t.Fatalf("ticket %d: known is %t", n, known)
		}
	}
	if s.Enter(Start{Agent: "bob", Family: "bob"}).Wait("", Size{}) == nil {
		t.Error("another family cannot wait")
	}
	own := s.Enter(child(0))
	own.Leave(0, false)
	if s.Expect(child(MaxTickets), s.now, time.Minute) == nil || s.Enter(child(MaxTickets)).Wait("new", Size{}) == nil {
		t.Error("a ticket and its need have ended, but still count")
	}
}

func TestI10AFamilysNeedsAreLimitedInBytes(t *testing.T) {
	s := newSite(t)
	enter := func(agent string) *Ticket { return s.Enter(Start{Agent: agent, Family: "ann"}) }
	half := strings.Repeat("x", maxNeedBytes/2)
	first, second := enter("x"), enter("y")
	if first.Wait(half+"1", Size{}) == nil || second.Wait(half+"2", Size{}) != nil {
		t.Fatal("want only the first need to be kept")
	}
	first.Leave(0, false)
	if second.Wait(half+"2", Size{}) == nil {
		t.Error("a need has ended, but still counts")
	}
}

// rounds is the model of fair turns: a list of families, each a list of agents, each a list of starts.
type rounds [][][]*job

func (r rounds) add(j *job) rounds {
	f := slices.IndexFunc(r, func(f [][]*job) bool { return f[0][0].family == j.family })
	if f < 0 {
		return append(r, [][]*job{{j}})
	}
	if a := slices.IndexFunc(r[f], func(a []*job) bool { return a[0].agent == j.agent }); a >= 0 {
		r[f][a] = append(r[f][a], j)
	} else {
		r[f] = append(r[f], []*job{j})
	}
	return r
}

func (r rounds) next() (*job, rounds) {
	starts, agents, families := r[0][0], slices.Clone(r[0][1:]), slices.Clone(r[1:])
	if len(starts) > 1 {
		agents = append(agents, starts[1:])
	}
	if len(agents) > 0 {
		families = append(families, agents)
	}
	return starts[0], families
}

func TestEqualStartsFollowTheModel(t *testing.T) {
	for seed := range uint64(40) {
		random, s, model := rand.New(rand.NewPCG(seed, 0)), fullSite(t), rounds{}
		for n := range 150 {
			if random.IntN(5) < 3 || len(model) == 0 {
				agent := random.IntN(6)
				model = model.add(s.ask(&job{name: fmt.Sprint(n), agent: fmt.Sprint("a", agent), family: fmt.Sprint("f", agent/2*(agent%2))}))
				continue
			}
			for position, rest := 1, model; len(rest) > 0; position++ {
				var j *job
				if j, rest = rest.next(); j.ticket.Position() != position {
					t.Fatalf("seed %d: start %s has position %d, want %d", seed, j.name, j.ticket.Position(), position)
				}
			}
			var want *job
			want, model = model.next()
			if s.end(s.hosts[0].live[0]); want.host == nil {
				t.Fatalf("seed %d: %s started, want %s", seed, s.started[len(s.started)-1].name, want.name)
			}
		}
	}
}

func TestRandomStartsKeepTheRules(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 1))
		s := newSite(t, &host{name: "r0", places: 2, memory: 8}, &host{name: "r1", places: 5, memory: 8}, &host{name: "r2", places: 3, memory: 16})
		s.onStart = func(j *job) {
			for _, other := range s.waiting {
				older := other.agent == j.agent && other.asked.Before(j.asked) && other.size == j.size
				member := other.agent == j.agent && other.size.Begun && !j.size.Begun
				if (older || member) && slices.Contains(s.able(other), j.host) && other.ticket.offer == nil {
					t.Fatalf("seed %d: %+v passed %+v", seed, j, other)
				}
			}
		}
		for range 300 {
			h := s.hosts[random.IntN(len(s.hosts))]
			switch op := random.IntN(20); {
			case op < 9:
				j := &job{agent: fmt.Sprint("a", random.IntN(3)), size: Size{Memory: 1 << random.IntN(4)}}
				if op < 3 {
					j.only, j.size.Begun = h.name, op == 0
				}
				s.ask(j)
			case op < 17 && len(h.live) > 0:
				s.end(h.live[random.IntN(len(h.live))])
			case op == 17 && len(s.waiting) > 0:
				s.forget(s.waiting[random.IntN(len(s.waiting))])
				s.settle()
			default:
				s.pass(time.Duration(random.IntN(30)) * time.Second)
			}
			s.checkNoIdleCapacity(seed)
		}
		for len(s.waiting) > 0 {
			at := slices.IndexFunc(s.hosts, func(h *host) bool { return len(h.live) > 0 })
			if at < 0 {
				t.Fatalf("seed %d: %d wait for empty runners", seed, len(s.waiting))
			}
			s.end(s.hosts[at].live[0])
		}
		if s.pass(time.Hour); len(s.lines)+len(s.families)+len(s.timers) > 0 {
			t.Errorf("seed %d: %d lines, %d families and %d timers remain", seed, len(s.lines), len(s.families), len(s.timers))
		}
	}
}

func (s *site) checkNoIdleCapacity(seed uint64) {
	for _, j := range s.waiting {
		for _, h := range s.able(j) {
			member := func(m *job) bool { return m.agent == j.agent && m.size.Begun && m.only == h.name }
			reserved := s.runners[h.name].reserved
			kept := !j.size.Begun && (reserved != nil && reserved != j.ticket || slices.ContainsFunc(s.waiting, member))
			if h.refusal(j) == nil && !kept {
				s.t.Fatalf("seed %d: %+v waits although it fits on %s", seed, j, h.name)
			}
		}
	}
}

func TestProjectsTakeTurnsBeforeFamilies(t *testing.T) {
	q := New()
	var tickets []*Ticket
	for _, s := range []Start{{Project: "big", Agent: "a"}, {Project: "big", Agent: "b"}, {Project: "big", Agent: "c"}, {Project: "small", Agent: "d"}} {
		s.Family = s.Agent
		ticket := q.Enter(s)
		ticket.Wait("", Size{})
		tickets = append(tickets, ticket)
	}
	for i, want := range []int{1, 3, 4, 2} {
		if got := tickets[i].Position(); got != want {
			t.Errorf("the start of %s has position %d, want %d", tickets[i].Agent, got, want)
		}
	}
}

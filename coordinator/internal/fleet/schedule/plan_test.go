package schedule

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var epoch = time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)

// partyOf parses PROJECT/FAMILY/AGENT. A shorter name is an agent that is its own family, in the project "p".
func partyOf(name string) Party {
	if parts := strings.Split(name, "/"); len(parts) == 3 {
		return Party{parts[0], parts[1], parts[2]}
	}
	return Party{"p", name, name}
}

// ask is a request of ann that reserves after an hour. In runners, "|" separates the tiers.
func ask(id string, chips int, runners string, changes ...func(*Request)) *Request {
	r := &Request{ID: id, Party: partyOf("ann"), Since: epoch, Chips: chips, ReserveAfter: time.Hour}
	for tier := range strings.SplitSeq(runners, "|") {
		r.Runners = append(r.Runners, strings.Fields(tier))
	}
	for _, change := range changes {
		change(r)
	}
	return r
}

func of(party string) func(*Request)        { return func(r *Request) { r.Party = partyOf(party) } }
func within(d time.Duration) func(*Request) { return func(r *Request) { r.Limit = d } }
func waited(d time.Duration) func(*Request) { return func(r *Request) { r.Since = epoch.Add(-d) } }
func overdue(r *Request)                    { r.Since = epoch.Add(-r.ReserveAfter) }

func gang(nodes int, others string) func(*Request) {
	return func(r *Request) { r.Nodes, r.Others = nodes, strings.Fields(others) }
}

// lease ends after limit, or never for 0.
func lease(id, party string, chips int, limit time.Duration) Claim {
	return Claim{ID: id, Party: partyOf(party), Chips: chips, Until: limitFrom(epoch, limit)}
}

func chips(count int, claims ...Claim) Report {
	r := Report{Free: count, Usable: count, Claims: claims}
	for _, c := range claims {
		if !c.Waiting {
			r.Free -= c.Chips
		}
	}
	return r
}

func perFamily(most int, r Report) Report {
	r.PerFamily = most
	return r
}

func summary(d Decision) string {
	switch {
	case d.Busy:
		return "queues on " + strings.Join(d.Runners, " ")
	case d.Runners != nil:
		return strings.Join(d.Runners, " ")
	case d.Reserved != nil:
		return "reserves " + strings.Join(d.Reserved, " ")
	}
	return map[Obstacle]string{NoObstacle: "waits", KeptForOther: "kept", FamilyLimit: "limited"}[d.Obstacle]
}

// wantPlan compares the summaries of the requests' decisions, joined by commas.
func wantPlan(t *testing.T, s *State, after time.Duration, want string, requests ...*Request) {
	t.Helper()
	decisions := s.Plan(epoch.Add(after), requests)
	var got []string
	for _, r := range requests {
		got = append(got, summary(decisions[r.ID]))
	}
	if got := strings.Join(got, ", "); got != want {
		t.Errorf("after %s the plan is %q, want %q", after, got, want)
	}
}

// stateWith names the runners a, b, c and so on.
func stateWith(reports ...Report) *State {
	s := New()
	for i, r := range reports {
		s.Report(epoch, string(rune('a'+i)), r)
	}
	return s
}

func TestPlan(t *testing.T) {
	const hour = time.Hour
	busy := func(count, held int, limit time.Duration) Report { return chips(count, lease("x", "bob", held, limit)) }
	queued := Claim{ID: "q", Party: partyOf("bob"), Chips: 2, Waiting: true}
	type reports = []Report
	type requests = []*Request
	for name, c := range map[string]struct {
		reports  reports
		requests requests
		want     string
	}{
		"the first tier that has the chips": {reports{busy(2, 1, 0), chips(8), chips(2)}, requests{ask("1", 2, "a|b|c")}, "b"},
		"the fullest runner of a tier":      {reports{chips(8), chips(2)}, requests{ask("1", 2, "a b"), ask("2", 8, "a b")}, "b, a"},
		"a chip is granted once":            {reports{chips(3)}, requests{ask("1", 2, "a"), ask("2", 2, "a")}, "a, waits"},
		"an unknown runner":                 {reports{chips(1)}, requests{ask("1", 1, "z", overdue)}, "waits"},
		"chips that are being probed":       {reports{{Usable: 2}}, requests{ask("1", 1, "a")}, "waits"},
		"the runner's queue comes first":    {reports{chips(3, queued)}, requests{ask("1", 2, "a"), ask("2", 1, "a")}, "waits, a"},
		"a gang gets all its runners":       {reports{chips(2), chips(2), chips(2)}, requests{ask("1", 2, "b", gang(3, "a b c"))}, "b a c"},
		"a waiting gang holds nothing":      {reports{chips(2), busy(2, 1, 0)}, requests{ask("1", 2, "a", gang(2, "a b")), ask("2", 2, "a")}, "waits, a"},
		"a family's limit": {reports{perFamily(2, chips(4))},
			requests{ask("1", 2, "a"), ask("2", 1, "a"), ask("3", 1, "a", of("bob"))}, "a, limited, a"},

		"a small request passes":            {reports{busy(2, 1, hour)}, requests{ask("1", 2, "a"), ask("2", 1, "a")}, "waits, a"},
		"an overdue one reserves":           {reports{busy(2, 1, hour)}, requests{ask("1", 2, "a", overdue), ask("2", 1, "a")}, "reserves a, kept"},
		"it reserves where leases end soon": {reports{busy(2, 1, 0), busy(2, 2, 2*hour), busy(2, 2, hour)}, requests{ask("1", 2, "a b|c", overdue)}, "reserves c"},
		"it reserves no small runner":       {reports{chips(1)}, requests{ask("1", 2, "a", overdue), ask("2", 1, "a")}, "waits, a"},
		"a runner has one reservation":      {reports{busy(2, 2, hour)}, requests{ask("1", 2, "a", overdue), ask("2", 2, "a", overdue)}, "reserves a, waits"},
		"work that ends in time": {reports{busy(3, 1, hour)},
			requests{ask("1", 3, "a", overdue), ask("2", 1, "a", within(hour+1)), ask("3", 1, "a", within(hour))}, "reserves a, kept, a"},
		"work that leaves enough": {reports{busy(4, 2, hour)},
			requests{ask("1", 3, "a", overdue), ask("2", 1, "a"), ask("3", 1, "a")}, "reserves a, a, kept"},
		"a gang waits for its last runner": {reports{chips(2), busy(2, 2, 24*hour)},
			requests{ask("1", 2, "a", gang(2, "b"), overdue), ask("2", 1, "a", within(25*hour)), ask("3", 1, "a", within(10*time.Second))}, "reserves a b, kept, a"},
		"it keeps its part of a family's limit": {reports{perFamily(2, chips(4, lease("x", "ann", 1, hour)))},
			requests{ask("1", 2, "a", overdue), ask("2", 1, "a"), ask("3", 1, "a", of("bob"))}, "limited, limited, a"},
		"a lease without a limit": {reports{busy(3, 1, 0)},
			requests{ask("1", 3, "a", overdue), ask("2", 1, "a"), ask("3", 1, "a", within(99*hour))}, "reserves a, kept, a"},
	} {
		t.Run(name, func(t *testing.T) { wantPlan(t, stateWith(c.reports...), 0, c.want, c.requests...) })
	}
}

func TestOrder(t *testing.T) {
	weighs := func(r *Request) { r.FamilyWeight = 4 }
	urgent := func(r *Request) { r.Priority = 1 }
	from := func(chips int, parties ...string) (all []*Request) {
		for i, party := range parties {
			all = append(all, ask(fmt.Sprint(i+1), chips, "a", of(party)))
		}
		return all
	}
	used := []Claim{lease("x", "p/f/ann", 2, 0), lease("y", "q/g/bob", 1, 0)}
	for name, c := range map[string]struct {
		// used are held for an hour before, and served is the party whose turn was last.
		used     []Claim
		served   string
		weights  map[string]float64
		requests []*Request
		want     string
	}{
		"projects by use":           {used: used, requests: from(1, "p/h/cy", "q/g/bob"), want: "2 1"},
		"projects by weight":        {used: used, weights: map[string]float64{"p": 4}, requests: from(1, "q/g/bob", "p/f/ann"), want: "2 1"},
		"projects before families":  {requests: from(1, "p/f/ann", "p/h/cy", "q/g/bob"), want: "1 3 2"},
		"families by use":           {used: used, requests: from(1, "p/f/kid", "p/h/cy", "p/h/cy"), want: "2 3 1"},
		"families by weight":        {used: []Claim{lease("x", "ann", 2, 0), lease("y", "bob", 1, 0)}, requests: []*Request{ask("1", 1, "a", of("bob")), ask("2", 1, "a", weighs)}, want: "2 1"},
		"agents take turns":         {used: used, requests: from(1, "p/f/ann", "p/f/ann", "p/f/kid", "p/f/kid"), want: "1 3 2 4"},
		"the last served is last":   {served: "p/f/ann", requests: from(1, "p/f/ann", "p/f/kid"), want: "2 1"},
		"age":                       {requests: []*Request{ask("1", 1, "a"), ask("2", 1, "a", waited(time.Second))}, want: "2 1"},
		"priority and age":          {requests: []*Request{ask("1", 1, "a", waited(time.Minute)), ask("2", 1, "a", urgent), ask("3", 1, "a", waited(time.Hour))}, want: "3 2 1"},
		"priority is the agent's":   {served: "ann", requests: []*Request{ask("1", 1, "a", urgent), ask("2", 1, "a", of("bob"))}, want: "2 1"},
		"without chips, only turns": {used: used, requests: from(0, "p/f/ann", "p/f/ann", "p/h/cy", "q/g/bob", "q/g/bob"), want: "1 4 3 5 2"},
	} {
		t.Run(name, func(t *testing.T) {
			s, now := stateWith(chips(8, c.used...)), epoch.Add(time.Hour)
			s.Report(now, "a", chips(8))
			s.SetWeights(c.weights)
			if c.served != "" {
				s.Served(now, partyOf(c.served), true)
			}
			s.Order(now, c.requests)
			var got []string
			for _, r := range c.requests {
				got = append(got, r.ID)
			}
			if !slices.Equal(got, strings.Fields(c.want)) {
				t.Errorf("got %q, want %s", got, c.want)
			}
		})
	}
}

func TestAFamilysOldestRequestGoesFirstInTheEnd(t *testing.T) {
	for passed, want := range map[bool]string{true: "reserves a, kept", false: "reserves a, a"} {
		s := stateWith(chips(2, lease("x", "ann", 1, time.Hour)), chips(1))
		large, other := ask("1", 2, "a", overdue), ask("2", 1, "a", of("bob"))
		wantPlan(t, s, 0, "reserves a", large)
		if passed {
			wantPlan(t, s, 0, "reserves a, b", large, ask("3", 1, "b"))
		}
		wantPlan(t, s, maxPassed-1, "reserves a, a", large, other)
		s.Withdraw(epoch.Add(maxPassed), other.ID)
		wantPlan(t, s, maxPassed, want, large, other)
	}
}

func TestBackfillPassesOnlyBehindAnotherFamilysLease(t *testing.T) {
	for holder, want := range map[string]string{"cy": "reserves a, waits", "ann": "waits, reserves a"} {
		s := stateWith(chips(2, lease("x", holder, 1, time.Hour)), chips(8, lease("y", "ann", 8, time.Hour)))
		large, other := ask("1", 2, "a", overdue), ask("2", 2, "a", overdue, of("bob"))
		wantPlan(t, s, 0, "waits, reserves a, a", large, other, ask("3", 1, "a", within(time.Minute)))
		wantPlan(t, s, maxPassed, want, large, other)
	}
}

func TestPositionsCountTheRequestsThatWait(t *testing.T) {
	got := stateWith(chips(1)).Plan(epoch, []*Request{ask("1", 1, "a"), ask("2", 1, "a"), ask("3", 1, "a", of("bob"))})
	if got["1"].Position != 0 || got["3"].Position != 1 || got["2"].Position != 2 {
		t.Errorf("got %+v", got)
	}
}

func TestTheEndOfAPromise(t *testing.T) {
	take := func(s *State) { s.Take("1") }
	reports := func(c ...Claim) func(*State) { return func(s *State) { s.Report(epoch, "a", chips(2, c...)) } }
	type steps = []func(*State)
	for name, c := range map[string]struct {
		steps steps
		after time.Duration
		// want is the decision for another request for the runner's two chips.
		want string
	}{
		"its request has gone":            {want: "a"},
		"it was taken":                    {steps: steps{take}, after: PromiseLife - 1, want: "waits"},
		"it has expired":                  {steps: steps{take}, after: PromiseLife, want: "a"},
		"it was withdrawn":                {steps: steps{take, func(s *State) { s.Withdraw(epoch, "1") }}, want: "a"},
		"a report is older than it":       {steps: steps{take, reports()}, want: "waits"},
		"its lease has ended":             {steps: steps{take, reports(lease("1", "ann", 1, 0)), reports()}, want: "a"},
		"its lease had another id":        {steps: steps{take, reports(lease("x", "ann", 1, 0)), reports()}, want: "a"},
		"another agent's lease has ended": {steps: steps{take, reports(lease("x", "bob", 1, 0)), reports()}, want: "waits"},
		"its runner has reconnected":      {steps: steps{take, func(s *State) { s.Forget(epoch, "a") }, reports()}, want: "a"},
	} {
		t.Run(name, func(t *testing.T) {
			s := stateWith(chips(2))
			wantPlan(t, s, 0, "a", ask("1", 1, "a"))
			for _, step := range c.steps {
				step(s)
			}
			wantPlan(t, s, c.after, c.want, ask("2", 2, "a"))
		})
	}
}

func TestAPromiseHoldsWhileItsRequestAcceptsIt(t *testing.T) {
	s := stateWith(chips(1), chips(1))
	wantPlan(t, s, 0, "a", ask("1", 1, "a"))
	wantPlan(t, s, 0, "a, waits", ask("1", 1, "b|a"), ask("2", 1, "a", overdue, func(r *Request) { r.ReserveAfter *= 2 }))
	wantPlan(t, s, 0, "b, a", ask("1", 1, "b"), ask("2", 1, "a"))
}

func TestAGangsReservationOutlastsARestartOfOneRunner(t *testing.T) {
	both, long := ask("1", 2, "a", gang(2, "b"), overdue), ask("2", 2, "a", of("cy"), within(2*time.Hour))
	afterDisconnection := func() *State {
		s := stateWith(chips(2), chips(2, lease("x", "bob", 1, time.Hour)))
		wantPlan(t, s, 0, "reserves a b, kept", both, long)
		s.Forget(epoch, "b")
		wantPlan(t, s, 0, "kept", long)
		return s
	}

	s := afterDisconnection()
	wantPlan(t, s, restartTime-time.Second, "waits, kept", both, long)
	if due := s.Deadline(epoch, nil); !due.Equal(epoch.Add(restartTime)) {
		t.Errorf("the next plan is due at %s", due)
	}
	wantPlan(t, s, restartTime, "waits, a", both, long)

	s = afterDisconnection()
	s.Report(epoch, "b", chips(2))
	wantPlan(t, s, time.Second, "a b, waits", both, long)
	s.Withdraw(epoch, "1")
	wantPlan(t, s, time.Second, "a", long)
}

func TestAGangKeepsItsOtherChipsWhenARunnerDisconnects(t *testing.T) {
	s := stateWith(chips(1), chips(1))
	wantPlan(t, s, 0, "a b", ask("1", 1, "a", gang(2, "b")))
	s.Take("1")
	s.Forget(epoch, "a")
	wantPlan(t, s, 0, "waits", ask("2", 1, "b"))
}

func TestDeadline(t *testing.T) {
	s, requests := stateWith(chips(1)), []*Request{ask("1", 1, "a"), ask("2", 1, "a")}
	s.Plan(epoch, requests)
	for after, want := range map[time.Duration]time.Time{0: epoch.Add(PromiseLife), PromiseLife: epoch.Add(time.Hour), time.Hour: {}} {
		if got := s.Deadline(epoch.Add(after), requests); !got.Equal(want) {
			t.Errorf("after %s: got %s, want %s", after, got, want)
		}
	}
}

func TestARunnersOwnQueue(t *testing.T) {
	const hour = time.Hour
	held := lease("x", "bob", 1, hour)
	for name, c := range map[string]struct {
		request *Request
		next    []Claim
		want    string
	}{
		"takes the chips that it was next for": {ask("1", 2, "a"), []Claim{lease("y", "cy", 1, 0)}, "queues on a"},
		"takes chips that were too few":        {ask("1", 2, "a"), []Claim{held, lease("y", "cy", 1, 0)}, "waits"},
		"takes reserved chips":                 {ask("1", 2, "a", overdue), []Claim{held, lease("y", "cy", 1, 2*hour)}, "queues on a"},
		"takes reserved chips briefly":         {ask("1", 2, "a", overdue), []Claim{held, lease("y", "cy", 1, hour)}, "reserves a"},
		"takes chips reserved for a gang":      {ask("1", 2, "b", gang(2, "a"), overdue), []Claim{held, lease("y", "cy", 1, 0)}, "queues on b a"},
	} {
		t.Run(name, func(t *testing.T) {
			s := stateWith(chips(2, held), chips(2))
			s.Plan(epoch, []*Request{c.request})
			s.Report(epoch, "a", chips(2, c.next...))
			wantPlan(t, s, 0, c.want, c.request)
		})
	}
}

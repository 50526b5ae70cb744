package npu

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// chips are n free devices, per card of them on each card.
func chips(q *Queue, n, per int) {
	for i := range n {
		q.Offer(Device{ID: DeviceID(fmt.Sprintf("fake%d", i)), Kind: "fake", Model: "x", Card: CardID(i / per), Chip: ChipID(i % per),
			Logic: LogicID(i), Physical: Unknown, Memory: 64 << 30, Bus: fmt.Sprintf("0000:%x0:00.0", i/per)}, StateFree)
	}
}

func names(g Grant) string {
	var out []string
	for _, d := range g.Devices {
		out = append(out, strings.TrimPrefix(string(d.ID), "fake"))
	}
	return strings.Join(out, ",")
}

func mustAdd(t testing.TB, q *Queue, r Request) {
	t.Helper()
	if r.Queued.IsZero() {
		r.Queued = start
	}
	if err := q.Add(r, r.Queued); err != nil {
		t.Fatal(err)
	}
}

// drain gives all grants that are to be had now, as "id:devices".
func drain(q *Queue, now time.Time) (out []string) {
	for {
		g, ok := q.Next(now)
		if !ok {
			return out
		}
		out = append(out, g.Request.ID+":"+names(g))
	}
}

func wantGrants(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("granted %v, want %v", got, want)
	}
}

// Chips of one card go together, and whole cards are left for those that need them.
func TestTopology(t *testing.T) {
	q := NewQueue(Policy{})
	chips(q, 8, 2)
	mustAdd(t, q, Request{ID: "a1", Agent: "a", Count: 1})
	mustAdd(t, q, Request{ID: "b2", Agent: "b", Count: 2})
	mustAdd(t, q, Request{ID: "c1", Agent: "c", Count: 1})
	mustAdd(t, q, Request{ID: "d3", Agent: "d", Count: 3})
	wantGrants(t, drain(q, start), "a1:0", "b2:2,3", "c1:1", "d3:4,5,6")
}

// All devices of a grant are of one kind and model, and have the memory asked for.
func TestGrantsDoNotMix(t *testing.T) {
	q := NewQueue(Policy{})
	for i, d := range []Device{
		{ID: "n0", Kind: "nvidia", Model: "H", Memory: 80 << 30}, {ID: "a0", Kind: "ascend", Model: "B", Memory: 64 << 30},
		{ID: "a1", Kind: "ascend", Model: "B", Memory: 64 << 30}, {ID: "a2", Kind: "ascend", Model: "P", Memory: 21 << 30},
	} {
		d.Logic, d.Card = LogicID(i), CardID(i)
		q.Offer(d, StateFree)
	}
	for _, test := range []struct {
		r    Request
		want string
	}{
		{Request{ID: "three", Count: 3}, ""},
		{Request{ID: "big", Count: 2, MinMemory: 65 << 30}, ""},
		{Request{ID: "kind", Count: 2, Kind: "nvidia"}, ""},
		{Request{ID: "two", Count: 2}, "two:a0,a1"},
		{Request{ID: "one", Count: 1, MinMemory: 70 << 30}, "one:n0"},
		{Request{ID: "any", Count: 1}, "any:a2"},
	} {
		test.r.Agent, test.r.Queued = "a", start
		err := q.Add(test.r, start)
		if (err == nil) != (test.want != "") || err != nil && !errors.Is(err, ErrImpossible) {
			t.Fatalf("%s: %v", test.r.ID, err)
		}
		if test.want != "" {
			wantGrants(t, drain(q, start), test.want)
		}
	}
}

func TestLimitsOfTheQueue(t *testing.T) {
	q := NewQueue(Policy{MaxHeld: 2, MaxQueued: 3, MaxQueuedAll: 4})
	chips(q, 4, 1)
	var limit *LimitError
	ask := func(id, agent string, n int) error {
		return q.Add(Request{ID: id, Agent: agent, Count: n, Queued: start}, start)
	}
	if err := ask("x", "a", 3); !errors.Is(err, ErrImpossible) {
		t.Errorf("more than an agent may hold: %v", err)
	}
	for i := range 3 {
		if err := ask(fmt.Sprint(i), "a", 1); err != nil {
			t.Fatal(err)
		}
	}
	if err := ask("3", "a", 1); !errors.As(err, &limit) || limit.Limit != "queued_per_agent" {
		t.Errorf("one too many of an agent: %v", err)
	}
	if err := ask("b", "b", 1); err != nil {
		t.Fatal(err)
	}
	if err := ask("c", "c", 1); !errors.As(err, &limit) || limit.Limit != "queued" {
		t.Errorf("one too many of all: %v", err)
	}
	if err := ask("b", "b", 1); !errors.Is(err, ErrTwice) {
		t.Errorf("an id twice: %v", err)
	}
	for _, r := range []Request{{Agent: "a", Count: 1}, {ID: "y", Count: 1}, {ID: "y", Agent: "a"}, {ID: "y", Agent: "a", Count: -1},
		{ID: "y", Agent: "a", Count: 1, Priority: 11}, {ID: "y", Agent: "a", Count: 1, MinMemory: -1}} {
		if err := q.Add(r, start); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: %v", r, err)
		}
	}
	wantGrants(t, drain(q, start), "0:0", "b:1", "1:2") // a may hold two
	if o, ok := q.Outlook("2", start); !ok || !o.AgentFull || o.Free != 1 || o.Ahead != 0 {
		t.Errorf("outlook %+v", o)
	}
}

// An agent that used little comes first; weights count; a priority orders an
// agent's own requests alone.
func TestOrder(t *testing.T) {
	q := NewQueue(Policy{Weights: map[string]float64{"heavy": 4}})
	chips(q, 1, 1)
	q.Charge("used", 1000, start, start)
	q.Charge("heavy", 2000, start, start)
	mustAdd(t, q, Request{ID: "used", Agent: "used", Count: 1, Priority: MaxPriority})
	mustAdd(t, q, Request{ID: "heavy", Agent: "heavy", Count: 1})
	mustAdd(t, q, Request{ID: "new-late", Agent: "new", Count: 1})
	mustAdd(t, q, Request{ID: "new-first", Agent: "new", Count: 1, Priority: 1})
	var order []string
	for now := start; ; now = now.Add(time.Second) {
		g, ok := q.Next(now)
		if !ok {
			break
		}
		order = append(order, g.Request.ID)
		q.End(g.Request.ID, now)
		q.Offer(g.Devices[0], StateFree)
	}
	wantGrants(t, order, "new-first", "new-late", "heavy", "used")
}

// What does not fit is passed by until it has waited long; then devices are kept
// for it, and only what ends in time anyhow gets them.
func TestReservation(t *testing.T) {
	q := NewQueue(Policy{ReserveAfter: time.Minute})
	chips(q, 4, 1)
	mustAdd(t, q, Request{ID: "run", Agent: "r", Count: 2, Limit: time.Hour})
	wantGrants(t, drain(q, start), "run:0,1")
	mustAdd(t, q, Request{ID: "all", Agent: "a", Count: 4, Limit: time.Hour})
	mustAdd(t, q, Request{ID: "s1", Agent: "s", Count: 1, Limit: 10 * time.Hour})
	wantGrants(t, drain(q, start), "s1:2") // nothing is kept yet
	now := start.Add(2 * time.Minute)
	mustAdd(t, q, Request{ID: "long", Agent: "s", Count: 1, Limit: 11 * time.Hour, Queued: now})
	mustAdd(t, q, Request{ID: "none", Agent: "s", Count: 1, Queued: now})
	wantGrants(t, drain(q, now))
	if o, _ := q.Outlook("all", now); !o.Reserved || o.Free != 1 || o.Have != 4 {
		t.Errorf("outlook %+v", o)
	}
	mustAdd(t, q, Request{ID: "short", Agent: "t", Count: 1, Limit: 9 * time.Hour, Queued: now})
	wantGrants(t, drain(q, now), "short:3")
	for _, id := range []string{"run", "s1", "short"} {
		g, _ := q.End(id, now)
		for _, d := range g.Devices {
			q.Offer(d, StateFree)
		}
	}
	wantGrants(t, drain(q, now), "all:0,1,2,3")
}

// A reservation that can't be met any more keeps nothing from others.
func TestReservationWithoutHope(t *testing.T) {
	q := NewQueue(Policy{ReserveAfter: time.Minute})
	chips(q, 2, 1)
	mustAdd(t, q, Request{ID: "run", Agent: "r", Count: 1})
	wantGrants(t, drain(q, start), "run:0")
	mustAdd(t, q, Request{ID: "both", Agent: "a", Count: 2})
	now := start.Add(time.Hour)
	mustAdd(t, q, Request{ID: "one", Agent: "b", Count: 1, Queued: now})
	wantGrants(t, drain(q, now))
	q.End("run", now)
	q.Offer(q.Slots()[0].Device, StateWithdrawn)
	wantGrants(t, drain(q, now), "one:1")
}

// An agent that waits comes first at last, whatever it used.
func TestNobodyStarves(t *testing.T) {
	q := NewQueue(Policy{StarveAfter: time.Hour})
	chips(q, 1, 1)
	q.Charge("used", 1e9, start, start)
	mustAdd(t, q, Request{ID: "used", Agent: "used", Count: 1})
	now := start
	for i := range 1000 {
		now = start.Add(time.Duration(i) * time.Minute)
		mustAdd(t, q, Request{ID: fmt.Sprint(i), Agent: fmt.Sprint("new", i), Count: 1, Queued: now})
		g, ok := q.Next(now)
		if !ok {
			t.Fatal("nothing granted")
		}
		if g.Request.ID == "used" {
			break
		}
		q.End(g.Request.ID, now)
		q.Offer(g.Devices[0], StateFree)
	}
	if waited := now.Sub(start); waited < 50*time.Minute || waited > 61*time.Minute {
		t.Errorf("served after %s", waited)
	}
}

// Restored grants hold their devices, also before a scan finds them.
func TestRestore(t *testing.T) {
	q := NewQueue(Policy{})
	g := Grant{Request: Request{ID: "old", Agent: "a", Count: 1}, Devices: []Device{{ID: "fake1", Kind: "fake", Model: "x", Logic: 1, Card: 1}}, At: start}
	q.Restore(g, start)
	chips(q, 2, 1)
	mustAdd(t, q, Request{ID: "new", Agent: "b", Count: 1})
	mustAdd(t, q, Request{ID: "newer", Agent: "b", Count: 1})
	wantGrants(t, drain(q, start), "new:0")
	if err := q.Add(Request{ID: "old", Agent: "a", Count: 1}, start); !errors.Is(err, ErrTwice) {
		t.Error(err)
	}
	if _, ok := q.End("old", start); !ok {
		t.Error("the restored grant is not known")
	}
	wantGrants(t, drain(q, start)) // reclaiming: not before a probe
	q.Offer(q.Slots()[1].Device, StateFree)
	wantGrants(t, drain(q, start), "newer:1")
}

// I8 and more, under whatever happens: no device in two grants, none granted that
// is not free, all of a grant or nothing; and no fitting request beside free devices
// while nothing is reserved.
func TestI8Queue(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := NewQueue(Policy{ReserveAfter: 5 * time.Minute, MaxHeld: rapid.SampledFrom([]int{0, 0, 3}).Draw(t, "held")})
		n := rapid.IntRange(1, 9).Draw(t, "chips")
		chips(q, n, rapid.IntRange(1, 2).Draw(t, "per"))
		now, seq := start, 0
		live := map[string]Grant{}
		states := map[DeviceID]State{}
		for _, s := range q.Slots() {
			states[s.Device.ID] = StateFree
		}
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				seq++
				r := Request{ID: fmt.Sprint(seq), Agent: rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "agent"), Queued: now,
					Count: rapid.IntRange(1, n).Draw(t, "n"), Priority: rapid.IntRange(-1, 1).Draw(t, "priority"),
					Limit: time.Duration(rapid.IntRange(0, 20).Draw(t, "limit")) * time.Minute}
				if err := q.Add(r, now); err != nil && !errors.Is(err, ErrImpossible) {
					t.Fatal(err)
				}
			},
			"next": func(t *rapid.T) {
				g, ok := q.Next(now)
				if !ok {
					if q.reserved == "" {
						assertNoneFits(t, q)
					}
					return
				}
				if len(g.Devices) != g.Request.Count {
					t.Fatalf("%d devices of %d", len(g.Devices), g.Request.Count)
				}
				for _, d := range g.Devices {
					if states[d.ID] != StateFree {
						t.Fatalf("%s is %s", d.ID, states[d.ID])
					}
					states[d.ID] = StateHeld
				}
				live[g.Request.ID] = g
			},
			"end": func(t *rapid.T) {
				if len(live) == 0 {
					t.Skip("nothing runs")
				}
				id := rapid.SampledFrom(keys(live)).Draw(t, "id")
				g, ok := q.End(id, now)
				if !ok {
					t.Fatal("not known")
				}
				delete(live, id)
				for _, d := range g.Devices {
					states[d.ID] = StateReclaiming
				}
			},
			"state": func(t *rapid.T) {
				s := rapid.SampledFrom(q.Slots()).Draw(t, "slot")
				to := rapid.SampledFrom([]State{StateFree, StateFree, StateWithdrawn, StateDrained}).Draw(t, "to")
				q.Offer(s.Device, to)
				if states[s.Device.ID] != StateHeld {
					states[s.Device.ID] = to
				}
			},
			"remove": func(t *rapid.T) {
				if len(q.requests) == 0 {
					t.Skip("nothing waits")
				}
				if !q.Remove(rapid.SampledFrom(keys(q.requests)).Draw(t, "id")) {
					t.Fatal("not removed")
				}
			},
			"time": func(t *rapid.T) { now = now.Add(time.Duration(rapid.IntRange(0, 400).Draw(t, "s")) * time.Second) },
			"":     func(t *rapid.T) { assertBooks(t, q, states, live) },
		})
	})
}

func keys[V any](m map[string]V) []string {
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

func assertNoneFits(t *rapid.T, q *Queue) {
	for _, r := range q.requests {
		if choose(q.slots, r.shape(), anySlot) != nil && !q.over(r) {
			t.Fatalf("%+v fits and is not granted", r)
		}
	}
}

func assertBooks(t *rapid.T, q *Queue, states map[DeviceID]State, live map[string]Grant) {
	held := map[string]int{}
	for _, s := range q.Slots() {
		if s.State != states[s.Device.ID] {
			t.Fatalf("%s is %s, want %s", s.Device.ID, s.State, states[s.Device.ID])
		}
	}
	for _, g := range live {
		held[g.Request.Agent] += len(g.Devices)
	}
	queued := map[string]int{}
	for _, r := range q.requests {
		queued[r.Agent]++
	}
	for agent, a := range q.accounts {
		if a.held != held[agent] || a.queued != queued[agent] {
			t.Fatalf("%s holds %d and queues %d, want %d and %d", agent, a.held, a.queued, held[agent], queued[agent])
		}
	}
	if _, ok := q.requests[q.reserved]; q.reserved != "" && !ok {
		t.Fatalf("reserved for %s, which does not wait", q.reserved)
	}
}

// 1,000 jobs of 20 agents on 8 chips: while all wait, each gets its share within a
// tenth, and no chip is idle while a fitting job waits; all end. Jobs are of very
// different lengths, those of every other agent twice as long.
func TestFairnessOfAThousandJobs(t *testing.T) {
	for _, test := range []struct {
		name    string
		weights map[string]float64
		gangs   bool
	}{{name: "singles"}, {name: "gangs", gangs: true}, {name: "weights", weights: map[string]float64{"a00": 2, "a01": 0.5}}} {
		t.Run(test.name, func(t *testing.T) { simulate(t, test.weights, test.gangs) })
	}
}

func simulate(t *testing.T, weights map[string]float64, gangs bool) {
	rng := rand.New(rand.NewPCG(7, 7))
	q := NewQueue(Policy{Weights: weights})
	chips(q, 8, 2)
	left := map[string]int{}
	length := map[string]time.Duration{}
	for i := range 1000 {
		agent := fmt.Sprintf("a%02d", i%20)
		r := Request{ID: fmt.Sprint(i), Agent: agent, Count: 1, Queued: start, Limit: 20 * time.Minute}
		if gangs && i%20 < 5 {
			r.Count = 1 << (i / 20 % 4)
		}
		length[r.ID] = time.Duration(1+rng.IntN(60*(1+i%2))) * time.Second
		left[agent]++
		mustAdd(t, q, r)
	}
	type run struct {
		Grant
		end time.Time
	}
	var running []run
	used, done := map[string]float64{}, 0
	shares := map[string]float64(nil)
	for now := start; done < 1000; {
		for g, ok := q.Next(now); ok; g, ok = q.Next(now) {
			running = append(running, run{g, now.Add(length[g.Request.ID])})
			left[g.Request.Agent]--
			if left[g.Request.Agent] == 0 && shares == nil {
				shares = map[string]float64{}
				for agent, u := range used {
					shares[agent] = u
				}
				for _, r := range running { // what they have had so far
					shares[r.Request.Agent] += now.Sub(r.At).Seconds() * float64(len(r.Devices))
				}
			}
		}
		if q.reserved == "" {
			for _, r := range q.requests {
				if choose(q.slots, r.shape(), anySlot) != nil {
					t.Fatalf("%s waits beside idle chips", r.ID)
				}
			}
		}
		slices.SortStableFunc(running, func(a, b run) int { return a.end.Compare(b.end) })
		if len(running) == 0 {
			t.Fatalf("a deadlock: %d of 1000 have run", done)
		}
		r := running[0]
		running, now = running[1:], r.end
		q.End(r.Request.ID, now)
		used[r.Request.Agent] += now.Sub(r.At).Seconds() * float64(len(r.Devices))
		for _, d := range r.Devices {
			q.Offer(d, StateFree)
		}
		done++
	}
	least, most := 1e18, 0.0
	for agent, s := range shares {
		s /= Policy{Weights: weights}.weight(agent)
		least, most = min(least, s), max(most, s)
	}
	t.Logf("chip-seconds over weight when the first agent had nothing left: %.0f to %.0f", least, most)
	if gangs { // an agent whose gangs wait can't be held to what others get meanwhile
		return
	}
	// No order can be fairer than to one job: of weight 0.5 it counts twice.
	if len(shares) != 20 || most > 1.1*least && (weights == nil || most > least+2*120) {
		t.Errorf("%d agents, from %.0f to %.0f", len(shares), least, most)
	}
}

// BenchmarkNext is a decision with 10,000 requests waiting: of one agent each, of
// few, and where nothing fits.
func BenchmarkNext(b *testing.B) {
	for _, test := range []struct {
		name   string
		agents int
		count  int
	}{{"agents=10000", 10_000, 1}, {"agents=20", 20, 1}, {"agents=10000/nothing-fits", 10_000, 2}} {
		b.Run(test.name, func(b *testing.B) {
			b.Log("budget: 1 ms")
			q := NewQueue(Policy{MaxQueued: 10_000})
			chips(q, 64, 8)
			for i := range 10_000 {
				mustAdd(b, q, Request{ID: fmt.Sprint(i), Agent: fmt.Sprint("a", i%test.agents), Count: test.count, Queued: start.Add(time.Duration(i) * time.Millisecond), Limit: time.Hour})
			}
			if test.count > 1 {
				for _, s := range q.Slots()[1:] {
					q.Offer(s.Device, StateDrained)
				}
			}
			now := start.Add(time.Minute)
			for b.Loop() {
				g, ok := q.Next(now)
				if ok != (test.count == 1) {
					b.Fatal(ok)
				}
				if ok {
					b.StopTimer()
					q.End(g.Request.ID, now)
					for _, d := range g.Devices {
						q.Offer(d, StateFree)
					}
					mustAdd(b, q, g.Request)
					b.StartTimer()
				}
			}
		})
	}
}

package gangs

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"skerry.internal/npu"
)

// The flag -rapid.seed overrides this seed.
func TestMain(m *testing.M) {
	_ = flag.Set("rapid.seed", "1") // rapid defines it
	m.Run()
}

func TestPlan(t *testing.T) {
	gang := func(head string, size int, reserves bool, ranks ...slot) claim {
		others := slices.DeleteFunc([]string{"a", "b", "c", "d"}, func(r string) bool { return r == head })
		return claim{head: head, size: size, npus: 2, reserves: reserves, candidates: others, ranks: ranks}
	}
	lacking := func(runner string, c claim) []claim { c.lacking = []string{runner}; return []claim{c} }
	idle, busy := map[string]uint32{"a": 2, "b": 2, "c": 2, "d": 2}, map[string]uint32{"a": 2, "b": 0, "c": 1, "d": 2}
	tests := []struct {
		name   string
		claims []claim
		free   map[string]uint32
		want   []string
	}{
		{"free chips first", []claim{gang("a", 2, true)}, busy, []string{"d"}},
		{"holds nothing at first", []claim{gang("a", 3, false)}, busy, []string{"devices: it needs 3 runners with 2 free each, and 2 have them"}},
		{"its own runner is busy", []claim{gang("c", 2, false)}, busy, []string{"devices on c, the runner of its workspace: it needs 2, and 1 are free"}},
		{"reserves the emptiest", []claim{gang("a", 3, true)}, busy, []string{"d c"}},
		{"side by side", []claim{gang("a", 2, false), gang("d", 2, false)}, idle, []string{"b", "c"}},
		{"a smaller one passes", []claim{gang("a", 4, false), gang("d", 2, false)}, busy, []string{"devices", "a"}},
		{"not one that reserves", []claim{gang("a", 3, true), gang("b", 2, true, slot{runner: "c"}), gang("d", 2, true)}, idle, []string{"another gang", "c", "another gang"}},
		{"one that lacks runners blocks nobody", []claim{gang("a", 5, true), gang("d", 2, true)}, idle, []string{"runners: it needs 5, and 4", "a"}},
		{"the later of two that overlap yields", []claim{gang("a", 2, true, slot{runner: "b"}), gang("c", 2, true, slot{runner: "b"})}, idle, []string{"b", "d"}},
		{"moves to free chips", []claim{gang("a", 2, true, slot{runner: "b", movable: true})}, busy, []string{"d"}},
		{"but not to busy ones", []claim{gang("a", 3, true, slot{runner: "b", movable: true}, slot{runner: "d"})}, busy, []string{"b d"}},
		{"gives up chips after losing others", lacking("b", gang("a", 3, false, slot{runner: "b", movable: true}, slot{runner: "d"})), busy, []string{"devices"}},
		{"also those of rank 0", lacking("b", gang("b", 2, false, slot{runner: "d"})), busy, []string{"devices on b"}},
		{"unless it can move", lacking("b", gang("a", 2, false, slot{runner: "b", movable: true})), busy, []string{"d"}},
		{"or reserves", lacking("b", gang("b", 2, true, slot{runner: "d"})), busy, []string{"d"}},
		{"replaces a broken rank", []claim{gang("a", 3, true, slot{runner: "b", broken: true}, slot{runner: "c"})}, busy, []string{"d c"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			for i, d := range plan(tt.claims, tt.free) {
				if got := strings.Join(d.runners, " "); got != tt.want[i] && (got != "" || len(tt.want[i]) < 5 || !strings.HasPrefix(d.waitingFor, tt.want[i])) {
					t.Errorf("gang %d: %+v, want %q", i, d, tt.want[i])
				}
			}
		})
	}
}

const (
	chips        = 4
	reserveTicks = 10
	longestWork  = 6
)

// world has the runners' real queues. Small jobs arrive on every runner at every tick.
type world struct {
	t      *rapid.T
	names  []string
	queues map[string]*npu.Queue
	tick   int
	// ends has the tick at which each lease ends, and -1 for a rank whose gang has not started.
	ends  map[lease]int
	gangs []*simulated
}

type lease struct{ runner, id string }

type simulated struct {
	claim
	id               string
	arrives, lasts   int
	placements       int
	started, present bool
}

func (w *world) at(tick int) time.Time {
	return time.Unix(1e9, 0).Add(time.Duration(tick) * time.Minute)
}

func (w *world) request(runner, id, agent string, count, since int) {
	if err := w.queues[runner].AddAccepted(npu.Request{ID: id, Agent: agent, Count: count, Queued: w.at(since), Limit: longestWork * time.Minute}, w.at(w.tick)); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) release(l lease) {
	q := w.queues[l.runner]
	q.Remove(l.id)
	grant, _ := q.End(l.id, w.at(w.tick))
	for _, d := range grant.Devices {
		q.Offer(d, npu.StateFree)
	}
	delete(w.ends, l)
}

func (w *world) free() map[string]uint32 {
	free := map[string]uint32{}
	for name, q := range w.queues {
		for _, s := range q.Slots() {
			if s.State == npu.StateFree {
				free[name]++
			}
		}
	}
	return free
}

// direct is one round of a leader that knows only the gangs that are present.
func (w *world) direct() {
	var known []*simulated
	var claims []claim
	for _, g := range w.gangs {
		if g.reserves = w.tick-g.arrives >= reserveTicks; g.present && !g.started && g.arrives <= w.tick {
			g.lacking = slices.DeleteFunc(g.held(), func(runner string) bool { _, holds := w.ends[lease{runner, g.id}]; return holds })
			for i, s := range g.ranks {
				_, holds := w.ends[lease{s.runner, g.id}]
				g.ranks[i].movable = !holds && g.placements < maxMoves
			}
			known, claims = append(known, g), append(claims, g.claim)
		}
	}
	owners := map[string]string{}
	for i, d := range plan(claims, w.free()) {
		g := known[i]
		if (d.runners == nil) == (d.waitingFor == "") || d.runners != nil && len(d.runners) != g.size-1 {
			w.t.Fatalf("%s: %+v", g.id, d)
		}
		w.apply(g, d.runners)
		for _, runner := range g.held() {
			if owners[runner] != "" {
				w.t.Fatalf("%s has ranks of %s and %s", runner, owners[runner], g.id)
			}
			owners[runner] = g.id
		}
	}
}

func (w *world) apply(g *simulated, runners []string) {
	before := g.held()
	g.ranks = nil
	for _, runner := range runners {
		g.ranks = append(g.ranks, slot{runner: runner})
	}
	for _, runner := range before {
		if !slices.Contains(g.held(), runner) {
			w.release(lease{runner, g.id})
		}
	}
	for _, runner := range g.held() {
		if !slices.Contains(before, runner) {
			w.request(runner, g.id, g.id, int(g.npus), g.arrives)
		}
	}
	if runners != nil && !slices.Equal(before, g.held()) {
		g.placements++
	}
}

func (w *world) step(smallJobs []int) {
	for l, end := range w.ends {
		if end == w.tick {
			w.release(l)
		}
	}
	w.direct()
	for i, name := range w.names {
		w.request(name, fmt.Sprint("small", w.tick), "small", 1, w.tick)
		for grant, ok := w.queues[name].Next(w.at(w.tick)); ok; grant, ok = w.queues[name].Next(w.at(w.tick)) {
			if w.ends[lease{name, grant.Request.ID}] = -1; grant.Request.Agent == "small" {
				w.ends[lease{name, grant.Request.ID}] = w.tick + smallJobs[(w.tick+i)%len(smallJobs)]
			}
		}
	}
	for _, g := range w.gangs {
		if held := g.held(); !g.started && held != nil && !slices.ContainsFunc(held, func(runner string) bool { return w.ends[lease{runner, g.id}] == 0 }) {
			for _, runner := range held {
				g.started, w.ends[lease{runner, g.id}] = true, w.tick+g.lasts
			}
		}
	}
}

// No gang deadlocks or starves, although small jobs and small gangs never stop, and a new leader at first knows only some gangs.
func TestEveryGangStarts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &world{t: t, queues: map[string]*npu.Queue{}, ends: map[lease]int{}}
		for i := range rapid.IntRange(2, 5).Draw(t, "runners") {
			name, q := fmt.Sprint("r", i), npu.NewQueue(npu.Policy{ReserveAfter: reserveTicks * time.Minute})
			for chip := range chips {
				q.Offer(npu.Device{ID: npu.DeviceID(fmt.Sprint("chip", chip)), Kind: "fake", Card: npu.CardID(chip), Logic: npu.LogicID(chip)}, npu.StateFree)
			}
			w.names, w.queues[name] = append(w.names, name), q
		}
		for i, arrives := range slices.Sorted(slices.Values(rapid.SliceOfN(rapid.IntRange(0, 15), 2, 6).Draw(t, "arrivals"))) {
			order := rapid.Permutation(w.names).Draw(t, "order")
			size := rapid.IntRange(2, len(order)).Draw(t, "size")
			w.gangs = append(w.gangs, &simulated{id: fmt.Sprint("gang", i), arrives: arrives, lasts: rapid.IntRange(1, longestWork).Draw(t, "lasts"), claim: claim{head: order[0], size: size,
				npus: rapid.Uint32Range(1, chips).Draw(t, "npus"), candidates: order[1:rapid.IntRange(size, len(order)).Draw(t, "candidates")]}})
		}
		smallJobs := rapid.SliceOfN(rapid.IntRange(2, longestWork), 1, 5).Draw(t, "small jobs")
		const changesEnd = 30
		first := slices.Clone(w.gangs)
		for limit := changesEnd + len(first)*(maxMoves+2)*longestWork; slices.ContainsFunc(first, func(g *simulated) bool { return !g.started }); w.tick++ {
			if w.tick > limit {
				t.Fatalf("after %d ticks, the leases are %v", limit, w.ends)
			}
			if n := len(w.names); w.tick > changesEnd {
				w.gangs = append(w.gangs, &simulated{id: fmt.Sprint("pair", w.tick), arrives: w.tick, lasts: longestWork,
					claim: claim{head: w.names[w.tick%n], size: 2, npus: chips, candidates: []string{w.names[(w.tick+1)%n]}}})
			}
			for _, g := range w.gangs {
				g.present = w.tick >= changesEnd || rapid.Bool().Draw(t, "known")
			}
			w.step(smallJobs)
		}
	})
}

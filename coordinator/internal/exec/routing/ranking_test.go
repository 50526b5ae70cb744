package routing

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// While only placements add load and runners only leave, a ranking chooses as a full search does.
func TestPropertyRankingAgreesWithAFullSearch(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var runners []fit.Runner
		for i := range rapid.IntRange(1, 12).Draw(t, "runners") {
			runners = append(runners, fit.Runner{Name: fmt.Sprint(i), Up: rapid.Bool().Draw(t, "up"), Slots: rapid.Uint32Range(1, 3).Draw(t, "slots"),
				Busy: rapid.Uint32Range(0, 3).Draw(t, "busy"), Workspaces: rapid.Uint32Range(0, 3).Draw(t, "workspaces")})
		}
		find := func(name string) *fit.Runner {
			return &runners[slices.IndexFunc(runners, func(r fit.Runner) bool { return r.Name == name })]
		}
		r := &ranking{request: fit.Request{Policy: rapid.SampledFrom([]string{fit.Spread, fit.Pack}).Draw(t, "policy")}}
		for range 30 {
			got := r.best(func() []fit.Runner { return slices.Clone(runners) }, func(name string) fit.Runner { return *find(name) })
			if want := fit.Workspace.Best(runners, r.request); got != want {
				t.Fatalf("chose %q, want %q of %+v", got, want, runners)
			}
			if got == "" {
				return
			}
			find(got).Workspaces++
			find(got).Busy += rapid.Uint32Range(0, 1).Draw(t, "starts")
			if gone := rapid.IntRange(0, 40).Draw(t, "leaves"); gone < len(runners) {
				runners[gone].Up = false
			}
		}
	})
}

type countedLinks struct {
	*links.Set
	reads int
}

func (c *countedLinks) Get(name string) *links.Link {
	c.reads++
	return c.Set.Get(name)
}

func largeCluster(runners int) (*state.State, *countedLinks) {
	st, live := state.New(), &countedLinks{Set: links.NewSet()}
	for n := range runners {
		name := fmt.Sprintf("r%03d", n)
		runner := &raftlogv1.RegisterRunner{Name: name, Slots: 1, Labels: map[string]string{"rack": fmt.Sprint(n / 100)}}
		st.Apply([]state.Entry{{Index: uint64(n + 1), Command: &raftlogv1.Command{Id: name, Op: &raftlogv1.Command_RegisterRunner{RegisterRunner: runner}}}})
		live.Add(&links.Link{Name: name})
	}
	return st, live
}

// BenchmarkPlaceAmongMany makes one ranking of 10,000 runners, and 1,000 placements with it.
func BenchmarkPlaceAmongMany(b *testing.B) {
	st, live := largeCluster(10_000)
	for b.Loop() {
		placer := &Placer{Links: live}
		for range 1000 {
			name, err := placer.placeAgent(st.Read(), auth.Identity{Subject: "ann"}, Request{})
			if err != nil {
				b.Fatal(err)
			}
			live.Get(name).Assigned.Add(1)
		}
	}
}

func TestPlacementInALargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, live := largeCluster(rankFrom)
		placer := &Placer{Links: live}
		expect := func(want string, scope []string, selector ...string) {
			t.Helper()
			conditions, err := Conditions(selector, "selector")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := placer.placeAgent(st.Read(), auth.Identity{Subject: "ann", Runners: scope}, Request{selector: conditions}); got != want {
				t.Fatalf("chose %q (%v), want %q", got, err, want)
			}
		}
		expect("r000", nil)
		live.Set.Get("r000").Assigned.Add(1)
		live.reads = 0
		if expect("r001", nil); live.reads > 2 {
			t.Errorf("the second placement read %d runners", live.reads)
		}
		expect("r100", nil, "rack=1")
		expect("r200", []string{"r2*"})
		for n := range 2 * maxRankings {
			name := fmt.Sprintf("r%03d", n)
			expect(name, []string{name})
		}
		expect("", nil, "rack=9")
		live.Set.Get("r000").Assigned.Add(-1)
		time.Sleep(rankingLife) // the bubble's clock
		synctest.Wait()
		expect("r000", nil)
	})
}

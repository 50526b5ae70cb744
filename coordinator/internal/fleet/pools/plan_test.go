package pools

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func offerOf(spec *skerryv1.PoolSpec) offer {
	return offer{machine: machineOf(spec), vacancies: int(spec.GetMaxPilots())}
}

func pilotOf(o offer, name string, used amount) *machine {
	m := o.machine
	m.Name, m.used = name, used
	return &m
}

func TestPlan(t *testing.T) {
	cpu := offerOf(&skerryv1.PoolSpec{Name: "cpu", Slots: 2, Cpus: 4, MaxPilots: 9, MaxTimeoutS: 600})
	npu := offerOf(&skerryv1.PoolSpec{Name: "npu", Slots: 8, Npus: 2, MaxPilots: 1, Volumes: []string{"models"}})
	full, broken, ending := cpu, cpu, pilotOf(cpu, "a", amount{})
	full.vacancies, broken.troubled, ending.Longest = 0, true, time.Minute
	asks := func(h *skerryv1.Held) claim { return claim{need: needOf(h, nil)} }
	plain := asks(&skerryv1.Held{})
	for name, c := range map[string]struct {
		claims []claim
		pilots []*machine
		pools  []offer
		want   []outcome
		demand map[string]int
	}{
		"slots":                        {[]claim{plain, plain, plain}, nil, []offer{npu, cpu}, slices.Repeat([]outcome{{pool: "cpu"}}, 3), map[string]int{"cpu": 2}},
		"CPUs":                         {slices.Repeat([]claim{asks(&skerryv1.Held{Cpus: 3})}, 2), nil, []offer{cpu}, slices.Repeat([]outcome{{pool: "cpu"}}, 2), map[string]int{"cpu": 2}},
		"a volume":                     {[]claim{asks(&skerryv1.Held{Volumes: []string{"models"}})}, nil, []offer{cpu, npu}, []outcome{{pool: "npu"}}, map[string]int{"npu": 1}},
		"a label":                      {[]claim{asks(&skerryv1.Held{Selector: []string{"pool!=cpu"}})}, nil, []offer{cpu, npu}, []outcome{{pool: "npu"}}, map[string]int{"npu": 1}},
		"the token's scope":            {[]claim{{need: needOf(&skerryv1.Held{}, []string{"npu-*"})}}, nil, []offer{cpu, npu}, []outcome{{pool: "npu"}}, map[string]int{"npu": 1}},
		"a pool with a problem":        {[]claim{plain}, nil, []offer{broken, npu}, []outcome{{pool: "npu"}}, map[string]int{"npu": 1}},
		"too many NPUs":                {[]claim{asks(&skerryv1.Held{Npus: 3})}, nil, []offer{cpu, npu}, []outcome{{}}, nil},
		"an ending pilot":              {[]claim{asks(&skerryv1.Held{TimeoutS: 61}), plain}, []*machine{ending}, []offer{cpu}, []outcome{{pool: "cpu"}, {pilot: "a"}}, map[string]int{"cpu": 1}},
		"its own pilot first":          {[]claim{{need: plain.need, on: "b"}}, []*machine{pilotOf(cpu, "a", amount{slots: 1}), pilotOf(cpu, "b", amount{})}, []offer{cpu}, []outcome{{pilot: "b"}}, nil},
		"a busy workspace":             {[]claim{{need: needOf(&skerryv1.Held{Npus: 1}, nil), on: "a", busy: true}}, []*machine{pilotOf(cpu, "a", amount{slots: 1})}, []offer{cpu, npu}, []outcome{{pool: "npu"}}, nil},
		"no overtaking in a full pool": {[]claim{asks(&skerryv1.Held{Cpus: 4}), plain}, []*machine{pilotOf(cpu, "a", amount{slots: 1, cpus: 1})}, []offer{full}, slices.Repeat([]outcome{{pool: "cpu"}}, 2), map[string]int{"cpu": 1}},
	} {
		if got, needs := plan(c.claims, c.pilots, c.pools); !slices.Equal(got, c.want) || !maps.Equal(needs.demand, c.demand) {
			t.Errorf("%s: %v with demand %v", name, got, needs.demand)
		}
	}
}

func TestRefusalsNameTheLimits(t *testing.T) {
	sized, unlimited := machineOf(&skerryv1.PoolSpec{Cpus: 2, Memory: 1792 << 20, Npus: 2}), machineOf(&skerryv1.PoolSpec{Cpus: 1.5})
	for _, c := range []struct {
		machine machine
		held    *skerryv1.Held
		want    string
	}{
		{sized, &skerryv1.Held{Npus: 3}, "its pilots have too few NPUs (at most 2)"},
		{sized, &skerryv1.Held{Memory: 2 << 30}, "its pilots have too few CPUs or too little memory (at most 2 CPUs and 1792MiB)"},
		{unlimited, &skerryv1.Held{Cpus: 2}, "its pilots have too few CPUs or too little memory (at most 1.5 CPUs)"},
		{sized, &skerryv1.Held{Nodes: 2}, "its jobs have too few nodes (at most 1)"},
		{machineOf(&skerryv1.PoolSpec{MaxNodes: 8, MaxPilots: 4}), &skerryv1.Held{Nodes: 5}, "its jobs have too few nodes (at most 4)"},
		{sized, &skerryv1.Held{Volumes: []string{"models"}}, "its pilots lack a volume"},
	} {
		if got := c.machine.explain(needOf(c.held, nil)); got != c.want {
			t.Errorf("%v: %q, want %q", c.held, got, c.want)
		}
	}
}

// The pilots that a plan asks for serve every claim, and none of them stays unused.
func TestDemandIsExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pool := offerOf(&skerryv1.PoolSpec{Name: "p", Slots: rapid.Uint32Range(1, 4).Draw(t, "slots"), Npus: 2, MaxPilots: 100})
		claims := slices.Repeat([]claim{{need: needOf(&skerryv1.Held{Npus: rapid.Uint32Range(0, 2).Draw(t, "npus")}, nil)}}, rapid.IntRange(0, 30).Draw(t, "claims"))
		_, needs := plan(claims, nil, []offer{pool})
		var pilots []*machine
		for i := range needs.demand["p"] {
			pilots = append(pilots, pilotOf(pool, fmt.Sprint(i), amount{}))
		}
		if _, more := plan(claims, pilots, []offer{pool}); len(more.demand) > 0 {
			t.Fatalf("after %v, it wants %v", needs.demand, more.demand)
		}
		for _, m := range pilots {
			if m.used.slots == 0 || !m.used.within(m.size) {
				t.Fatalf("pilot %s has %v of %v", m.Name, m.used, m.size)
			}
		}
	})
}

package pools

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// jobOf returns the idle pilots of one job: NAME0, NAME1 and so on.
func jobOf(o offer, name string, nodes uint32) (pilots []*machine) {
	for i := range nodes {
		m := pilotOf(o, fmt.Sprint(name, i), amount{})
		if m.Nodes = nodes; nodes > 1 {
			m.group = name
		}
		pilots = append(pilots, m)
	}
	return pilots
}

func TestPlanGangs(t *testing.T) {
	pool := offerOf(&skerryv1.PoolSpec{Name: "p", Slots: 1, MaxPilots: 5, MaxNodes: 4})
	gang := func(nodes uint32) claim { return claim{need: needOf(&skerryv1.Held{Nodes: nodes}, nil)} }
	idle := func(name string, nodes uint32) []*machine { return jobOf(pool, name, nodes) }
	busy := func(name string, nodes uint32) []*machine {
		job := idle(name, nodes)
		job[0].used.slots = 1
		return job
	}
	for name, c := range map[string]struct {
		claims []claim
		pilots []*machine
		// want has the pilots of the claims, then the demand, the gang demand and what is replaced.
		want string
	}{
		"no group":                  {[]claim{gang(2), gang(3), gang(1)}, nil, "[- - -] 1 [2 3] []"},
		"single pilots":             {[]claim{gang(2)}, slices.Concat(idle("a", 1), idle("b", 1)), "[-] 0 [2] []"},
		"the smallest group":        {[]claim{gang(2)}, slices.Concat(idle("a", 3), idle("b", 2)), "[b0] 0 [] []"},
		"two gangs in a group":      {[]claim{gang(2), gang(2), gang(1)}, idle("a", 4), "[a0 a2 -] 1 [] []"},
		"its own pilot":             {[]claim{{need: gang(2).need, on: "a2"}}, slices.Concat(idle("a", 3), idle("b", 2)), "[a2] 0 [] []"},
		"a busy workspace":          {[]claim{{need: gang(2).need, on: "a0", busy: true}}, slices.Concat(busy("a", 1), idle("b", 2)), "[-] 0 [] []"},
		"room for one job":          {[]claim{gang(3), gang(3)}, nil, "[- -] 0 [3] []"},
		"no overtaking in a group":  {[]claim{gang(4), gang(1)}, busy("a", 4), "[- -] 1 [] []"},
		"idle pilots are replaced":  {[]claim{gang(4), gang(1)}, slices.Concat(busy("a", 1), idle("b", 2), idle("c", 1)), "[- -] 0 [] [b0 c0]"},
		"but only all together":     {[]claim{gang(4), gang(1)}, slices.Concat(busy("a", 2), idle("b", 1)), "[- -] 0 [] []"},
		"an earlier command counts": {[]claim{gang(1), gang(4)}, slices.Concat(idle("a", 1), idle("b", 1)), "[a0 -] 0 [] [b0]"},
	} {
		o := pool
		o.vacancies -= len(c.pilots)
		outcomes, needs := plan(c.claims, c.pilots, []offer{o})
		var pilots []string
		for _, o := range outcomes {
			pilots = append(pilots, max(o.pilot, "-"))
		}
		if got := fmt.Sprint(pilots, needs.demand["p"], needs.gangDemand["p"], needs.replace); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// simulation is a pool whose provisioner starts what a plan asks for in the next round.
type simulation struct {
	t       *rapid.T
	pool    offer
	jobs    int
	pilots  []*machine
	waiting []claim
	// ends has the rounds in which each pilot's work ends.
	ends map[*machine][]int
}

func (s *simulation) start(nodes uint32) {
	if len(s.pilots)+int(nodes) <= s.pool.vacancies {
		s.jobs++
		s.pilots = append(s.pilots, jobOf(s.pool, fmt.Sprint("job", s.jobs, "-"), nodes)...)
	}
}

// round plans, and runs what got pilots for up to maxRun rounds.
func (s *simulation) round(now, maxRun int) {
	for _, m := range s.pilots {
		s.ends[m] = slices.DeleteFunc(s.ends[m], func(end int) bool { return end <= now })
		m.used = amount{slots: uint32(len(s.ends[m]))}
	}
	o := s.pool
	o.vacancies -= len(s.pilots)
	outcomes, needs := plan(s.waiting, s.pilots, []offer{o})
	var rest []claim
	for i, c := range s.waiting {
		if outcomes[i].pilot == "" {
			rest = append(rest, c)
		} else {
			s.run(c, outcomes[i].pilot, now+rapid.IntRange(1, maxRun).Draw(s.t, "rounds"))
		}
	}
	s.waiting = rest
	for _, name := range needs.replace {
		job := s.find(name).job()
		s.pilots = slices.DeleteFunc(s.pilots, func(m *machine) bool {
			if m.job() == job && len(s.ends[m]) > 0 {
				s.t.Fatalf("%s is replaced while it has work", m.Name)
			}
			return m.job() == job
		})
	}
	if len(needs.replace) == 0 {
		for _, nodes := range slices.Concat(needs.gangDemand["p"], slices.Repeat([]uint32{1}, needs.demand["p"])) {
			s.start(nodes)
		}
	}
}

func (s *simulation) find(name string) *machine {
	return s.pilots[slices.IndexFunc(s.pilots, func(m *machine) bool { return m.Name == name })]
}

func (s *simulation) run(c claim, pilot string, end int) {
	first, left := s.find(pilot), c.GetNodes()
	for i, m := range append([]*machine{first}, s.pilots...) {
		if left > 0 && m.job() == first.job() && (i == 0 || m != first) && len(s.ends[m]) < int(m.size.slots) {
			s.ends[m], left = append(s.ends[m], end), left-1
		}
	}
	if left > 0 {
		s.t.Fatalf("the job of %s has no room for %d of %d ranks", pilot, left, c.GetNodes())
	}
}

// Gangs compete with each other and with more commands than the pool can run. The oldest
// request always starts within the time that running work and a new job need.
func TestGangsNeitherDeadlockNorStarve(t *testing.T) {
	const maxRun = 4
	rapid.Check(t, func(t *rapid.T) {
		most := rapid.Uint32Range(2, 6).Draw(t, "max")
		s := &simulation{t: t, ends: map[*machine][]int{},
			pool: offerOf(&skerryv1.PoolSpec{Name: "p", Slots: rapid.Uint32Range(1, 2).Draw(t, "slots"), MaxPilots: most, MaxNodes: most})}
		var oldest *skerryv1.Held
		for now, since := 0, 0; now < 40; now++ {
			gangs := rapid.SliceOfN(rapid.Uint32Range(1, most), 0, 2).Draw(t, "gangs")
			for _, nodes := range slices.Concat(slices.Repeat([]uint32{1}, rapid.IntRange(0, 4).Draw(t, "commands")), gangs) {
				s.waiting = append(s.waiting, claim{need: needOf(&skerryv1.Held{Nodes: nodes}, nil)})
			}
			switch s.round(now, maxRun); {
			case len(s.waiting) == 0:
			case s.waiting[0].Held != oldest:
				oldest, since = s.waiting[0].Held, now
			case now-since > maxRun+2:
				t.Fatalf("%v has been first since round %d; work ends in %v", oldest, since, slices.Collect(maps.Values(s.ends)))
			}
		}
	})
}

package pools

import "testing"

func TestPilotsForInstances(t *testing.T) {
	busy := func(live uint32) pilotLoad { return pilotLoad{cpus: 32, live: live, arrivals: true} }
	for name, c := range map[string]struct {
		pilots        []pilotLoad
		waiting, want int
	}{
		"no work":             {nil, 0, 0},
		"a burst waits":       {nil, 65, 3},
		"a CPU for each":      {[]pilotLoad{busy(32)}, 0, 0},
		"more than CPUs":      {[]pilotLoad{busy(100)}, 0, 3},
		"another has CPUs":    {[]pilotLoad{busy(100), busy(3)}, 0, 0},
		"no more starts":      {[]pilotLoad{{cpus: 32, live: 100}}, 0, 0},
		"out of memory":       {[]pilotLoad{{cpus: 32, live: 4, refuses: true}}, 40, 2},
		"only a member waits": {[]pilotLoad{{cpus: 32, live: 8, refuses: true}}, 0, 1},
	} {
		if got := pilotsFor(c.pilots, c.waiting, 32); got != c.want {
			t.Errorf("%s: %d pilots, want %d", name, got, c.want)
		}
	}
}

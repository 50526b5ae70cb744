package pools

import (
	"math"
	"time"
)

// arrivalLife is how long after a start more are expected. Instances do not move, so only those could use a new pilot.
const arrivalLife = time.Minute

// pilotLoad is what instances ask of a pilot.
type pilotLoad struct {
	cpus float64
	live uint32
	// refuses and arrivals say that it has recently refused a start, and taken one.
	refuses, arrivals bool
}

// pilotsFor returns how many further pilots give each live or waiting instance a CPU. cpus are those of a new one, or 0 if unknown.
func pilotsFor(pilots []pilotLoad, waiting int, cpus float64) int {
	excess, arrivals := float64(waiting), waiting > 0
	for _, p := range pilots {
		over := float64(p.live) - p.cpus
		if p.live == 0 || over < 0 && !p.refuses {
			return 0
		}
		if p.refuses && waiting == 0 { // a group's member waits there
			over = max(over, 1)
		}
		excess += max(over, 0)
		cpus, arrivals = max(cpus, p.cpus), arrivals || p.arrivals || p.refuses
	}
	if !arrivals || cpus == 0 {
		return 0
	}
	return int(math.Ceil(excess / cpus))
}

// growForInstances raises each pool's demand to what its instances need, within its maximum.
func (s *poolRound) growForInstances(pilots []*machine, offers []offer, waiting map[string]int, needs changes) {
	loads := map[string][]pilotLoad{}
	for _, m := range pilots {
		c := s.links.Census(m.Name)
		loads[m.pool] = append(loads[m.pool], pilotLoad{m.size.cpus, c.Report().GetSummary().GetLive(), s.fleet.starts.Refuses(m.Name), c.StartedWithin(arrivalLife)})
	}
	for _, o := range offers {
		if n := min(pilotsFor(loads[o.pool], waiting[o.pool], o.size.cpus), o.vacancies); n > needs.demand[o.pool] && !needs.reserved[o.pool] {
			needs.demand[o.pool] = n
		}
	}
}

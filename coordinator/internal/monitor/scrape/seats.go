package scrape

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// keepVacant is how long a seat without a pilot stays a target.
const keepVacant = time.Hour

// pilot is one whose runner is registered, and whose job has not ended.
type pilot struct{ name, pool string }

// seatName cannot be the name of a runner.
func seatName(pool string, n int) string { return fmt.Sprintf("%s/%d", pool, n) }

// poolOf returns the pool of a seat. It returns false for the name of a runner.
func poolOf(target string) (string, bool) {
	pool, _, ok := strings.Cut(target, "/")
	return pool, ok
}

type seat struct {
	sums sums
	// occupant is nil while the seat is vacant, since the time vacated.
	occupant *occupant
	vacated  time.Time
}

type occupant struct {
	name string
	// counted is how much of the counts of process is in the sums.
	counted map[string]count
	process string
	// inherited holds until it is known how much a former leader has counted.
	inherited bool
}

// seats are the seats of one tenure of a leader.
type seats struct {
	// pilots lists the current pilots. It is called under mu, so that an older list never follows a newer one.
	pilots func() []pilot

	mu      sync.Mutex
	byName  map[string]*seat
	byPilot map[string]*seat
}

func newSeats(pilots func() []pilot, now time.Time) *seats {
	s := &seats{pilots: pilots, byName: map[string]*seat{}, byPilot: map[string]*seat{}}
	s.update(now)
	for _, taken := range s.byPilot {
		taken.occupant.inherited = true
	}
	return s
}

// update frees the seats of pilots that have ended, seats new pilots, and returns the names of all seats.
func (s *seats) update(now time.Time) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	pilots, current := s.pilots(), map[string]bool{}
	for _, p := range pilots {
		current[p.name] = true
	}
	for name, taken := range s.byPilot {
		if !current[name] {
			taken.occupant, taken.vacated = nil, now
			delete(s.byPilot, name)
		}
	}
	maps.DeleteFunc(s.byName, func(_ string, old *seat) bool { return old.occupant == nil && now.Sub(old.vacated) > keepVacant })
	for _, p := range pilots {
		if s.byPilot[p.name] == nil {
			s.byPilot[p.name] = s.lowestVacant(p.pool)
			s.byPilot[p.name].occupant = &occupant{name: p.name}
		}
	}
	return slices.Sorted(maps.Keys(s.byName))
}

// lowestVacant needs mu.
func (s *seats) lowestVacant(pool string) *seat {
	for n := 1; ; n++ {
		name := seatName(pool, n)
		if s.byName[name] == nil {
			s.byName[name] = &seat{sums: sums{}}
		}
		if s.byName[name].occupant == nil {
			return s.byName[name]
		}
	}
}

// pilotOf returns the name of a seat's pilot, or "".
func (s *seats) pilotOf(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.byName[name]; at != nil && at.occupant != nil {
		return at.occupant.name
	}
	return ""
}

// inherited reports whether a pilot needs a call of resume.
func (s *seats) inherited(pilot string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byPilot[pilot] != nil && s.byPilot[pilot].occupant.inherited
}

// resume notes that a former leader has counted a pilot up to r. Only the first call counts.
func (s *seats) resume(pilot string, r reading) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.byPilot[pilot]; at != nil && at.occupant.inherited {
		at.occupant = &occupant{name: pilot, process: r.process, counted: r.counts}
	}
}

// add counts a reading in the seat of its pilot.
func (s *seats) add(pilot string, r reading, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := s.byPilot[pilot]
	if at == nil {
		return
	}
	if o := at.occupant; o.counted == nil || o.process != r.process {
		o.process, o.counted = r.process, map[string]count{}
	}
	at.sums.add(r, at.occupant.counted, now)
}

// show returns the sums of a seat. A seat of a former leader has none.
func (s *seats) show(name, reader string, now time.Time) []*dto.MetricFamily {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.byName[name]; at != nil {
		return at.sums.show(reader, now)
	}
	return nil
}

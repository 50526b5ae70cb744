package schedule

import (
	"slices"
	"time"
)

// restartTime is how long a reservation outlasts the disconnection of one of its runners.
const restartTime = time.Minute

// brokenReservation is what remains of a gang's reservation after one of its runners has disconnected.
type brokenReservation struct {
	runners []string
	// at is that of the reservation, and until is when the remaining runners are released.
	at, until time.Time
}

// noteBroken keeps the other runners of the reservation that a disconnected runner was part of.
func (s *State) noteBroken(now time.Time, lost *reservation) {
	if lost == nil || s.broken[lost.id] != nil {
		return
	}
	b := &brokenReservation{at: lost.at, until: now.Add(restartTime)}
	for name, r := range s.runners {
		if r.reservation != nil && r.reservation.id == lost.id {
			b.runners = append(b.runners, name)
		}
	}
	if len(b.runners) > 0 {
		slices.Sort(b.runners)
		s.broken[lost.id] = b
	}
}

// remainingOf returns the runners that stay reserved for a request although they are too few.
func (p *planner) remainingOf(r *Request) (runners []string, at time.Time) {
	b := p.broken[r.ID]
	if b == nil {
		return nil, at
	}
	for _, name := range b.runners {
		if p.rooms[name] != nil && p.runners[name].reservation == nil {
			runners = append(runners, name)
		}
	}
	return runners, b.at
}

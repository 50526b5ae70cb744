package schedule

import "time"

// restartTime is how long a reservation outlasts the disconnection of one of its runners.
const restartTime = time.Minute

// brokenReservation is what remains of a gang's reservation after one of its runners has disconnected.
// It does not depend on the request, because a source withdraws a gang that has too few runners.
type brokenReservation struct {
	reservation
	runners []string
	until   time.Time
}

// noteBroken keeps the other runners of the reservation that a disconnected runner was part of.
func (s *State) noteBroken(now time.Time, lost *reservation) {
	if lost == nil || s.broken[lost.id] != nil {
		return
	}
	b := &brokenReservation{reservation: *lost, until: now.Add(restartTime)}
	for name, r := range s.runners {
		if r.reservation != nil && r.reservation.id == lost.id {
			b.runners = append(b.runners, name)
		}
	}
	if len(b.runners) > 0 {
		s.broken[lost.id] = b
	}
}

// keepBroken reserves the runners of broken reservations, and forgets those whose time is over.
func (p *planner) keepBroken() {
	for id, b := range p.broken {
		if !p.now.Before(b.until) {
			delete(p.broken, id)
			continue
		}
		for _, name := range b.runners {
			if room := p.rooms[name]; room != nil {
				p.runners[name].reservation = &reservation{id: id, chips: b.chips, at: b.at, spare: room.freeAt(b.at) - b.chips}
			}
		}
	}
}

// endBroken releases the runners of a request's broken reservation, if it has one.
func (p *planner) endBroken(id string) {
	if p.broken[id] == nil {
		return
	}
	for _, r := range p.runners {
		if r.reservation != nil && r.reservation.id == id {
			r.reservation = nil
		}
	}
	delete(p.broken, id)
}

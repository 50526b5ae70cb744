package pools

import (
	"slices"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// groupSizes counts the pilots of each job that has several.
func groupSizes(pilots []*raftlogv1.Pilot) map[string]uint32 {
	sizes := map[string]uint32{}
	for _, p := range pilots {
		if p.GetGroup() != "" {
			sizes[p.GetGroup()]++
		}
	}
	return sizes
}

// usable describes a pool's pilots that accept work, oldest first. A group counts once all
// its pilots have started, so that it is neither used nor replaced in part. It needs mu.
func (f *fleet) usable(view state.Reader, pool string) (pilots []*machine) {
	records, starting := byAge(view.PilotsOf(pool)), map[string]bool{}
	sizes := groupSizes(records)
	for _, p := range records {
		m, l := f.accepting(view, p.GetName()), f.links.Get(p.GetName())
		if m == nil || l == nil {
			starting[p.GetGroup()] = starting[p.GetGroup()] || f.stateOf(view, p) == skerryv1.PilotPending
			continue
		}
		m.commands = l.Running.Load() + l.Queued.Load()
		m.group, m.Nodes = p.GetGroup(), sizes[p.GetGroup()]
		m.occupied = m.commands > 0 || hasInstances(l)
		if m.Name == m.group { // it comes first, so that it gets rank 0
			i := slices.IndexFunc(append(pilots, m), func(other *machine) bool { return other.group == m.group })
			pilots = slices.Insert(pilots, i, m)
		} else {
			pilots = append(pilots, m)
		}
	}
	return slices.DeleteFunc(pilots, func(m *machine) bool { return m.group != "" && starting[m.group] })
}

// sentGang is a gang whose rank 0 is on a pilot, or on its way there.
type sentGang struct {
	*skerryv1.Held
	first *machine
}

// charge counts a request on its pilot. chargeRanks counts the rest of a gang.
func (s *poolRound) charge(pilot string, h *skerryv1.Held) {
	m := s.machines[pilot]
	if m == nil {
		return
	}
	if m.take(h); h.GetNodes() > 1 && m.group != "" {
		s.gangs = append(s.gangs, sentGang{h, m})
	}
}

// chargeRanks counts ranks 1 and up where they run, or else where they have room.
func (s *poolRound) chargeRanks(pilots []*machine) {
	for _, g := range s.gangs {
		others := slices.DeleteFunc(slices.Clone(pilots), func(m *machine) bool { return m.group != g.first.group || m == g.first })
		order := func(m *machine) []uint32 {
			runs := slices.ContainsFunc(ranksOn(s.links.Get(m.Name)), func(r *skerryv1.LiveRank) bool { return r.GetGang() == g.GetId() })
			return []uint32{count(!runs), count(!m.hasRoom(need{Held: g.Held}))}
		}
		slices.SortStableFunc(others, func(a, b *machine) int { return slices.Compare(order(a), order(b)) })
		takeAll(others[:min(len(others), int(g.GetNodes())-1)], need{Held: g.Held})
	}
}

// ranksOn returns a runner's ranks that have not ended. l may be nil.
func ranksOn(l *links.Link) []*skerryv1.LiveRank {
	if l == nil {
		return nil
	}
	return l.Inventory().Gangs.GetRanks()
}

// hasGang reports whether a pilot's job has a gang that has not ended. It needs mu.
func (q *queue) hasGang(view state.Reader, pilot *raftlogv1.Pilot) bool {
	if pilot.GetGroup() == "" {
		return false
	}
	for _, e := range q.entries {
		if e.GetNodes() > 1 && !e.finished && view.Pilot(e.pilot).GetGroup() == pilot.GetGroup() {
			return true
		}
	}
	return len(ranksOn(q.links.Get(pilot.GetName()))) > 0 // a manifest can make a gang of a request without nodes
}

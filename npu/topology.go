package npu

import (
	"cmp"
	"maps"
	"slices"
)

// Topology restricts which devices may share a lease, because other combinations
// cannot communicate. At most one of RingSize and CardSize is set.
type Topology struct {
	// Name identifies the server type in reports.
	Name string
	// RingSize is the number of consecutive physical ids in an interconnect ring. A
	// lease stays in one ring if it can. A larger one takes the same positions in
	// each of as few rings as possible.
	RingSize int
	// CardSize is the number of chips on a card. A lease takes whole cards, and any
	// remainder from one more card.
	CardSize int
	// Counts are the allowed lease sizes. Empty allows all that the rules above do.
	Counts []int
}

// fit selects n of the slots, which are of one group. It returns nil if the
// topology allows no such selection.
func fit(slots []*Slot, n int) []*Slot {
	if len(slots) < n {
		return nil
	}
	var t Topology
	if i := slices.IndexFunc(slots, func(s *Slot) bool { return s.Device.Topology != nil }); i >= 0 {
		t = *slots[i].Device.Topology
	}
	var taken []*Slot
	switch {
	case len(t.Counts) > 0 && !slices.Contains(t.Counts, n):
	case t.RingSize > 0:
		taken = fitRings(slots, n, t.RingSize)
	case t.CardSize > 0:
		taken = fitCards(slots, n, t.CardSize)
	default:
		taken = closest(slots, n)
	}
	slices.SortFunc(taken, func(a, b *Slot) int { return Compare(a.Device, b.Device) })
	return taken
}

// fitCards takes the remainder from the fullest card, to keep whole cards free.
func fitCards(slots []*Slot, n, size int) []*Slot {
	cards := byCard(slots)
	slices.SortStableFunc(cards, func(a, b card) int { return cmp.Compare(len(a.slots), len(b.slots)) })
	var taken []*Slot
	want := cmp.Or(n%size, size)
	for _, c := range cards {
		if len(c.slots) >= want {
			taken, want = append(taken, c.slots[:want]...), size
		}
		if len(taken) == n {
			return taken
		}
	}
	return nil
}

// ring maps positions to the slots that are available there.
type ring map[int]*Slot

// fitRings prefers the fullest rings, to keep whole rings free.
func fitRings(slots []*Slot, n, size int) []*Slot {
	span := (n-1)/size + 1
	if n%span != 0 {
		return nil
	}
	var rings []ring
	byNumber := map[int]ring{}
	for _, s := range slots {
		id := int(s.Device.Physical)
		if id == Unknown {
			continue
		}
		if byNumber[id/size] == nil {
			byNumber[id/size] = ring{}
			rings = append(rings, byNumber[id/size])
		}
		byNumber[id/size][id%size] = s
	}
	rings = slices.DeleteFunc(rings, func(r ring) bool { return len(r) < n/span })
	slices.SortStableFunc(rings, func(a, b ring) int { return cmp.Compare(len(a), len(b)) })
	return matchRings(nil, rings, span, n/span)
}

// matchRings extends chosen from rest to span rings that have each positions in
// common, and returns the slots at those positions.
func matchRings(chosen, rest []ring, span, each int) []*Slot {
	for i := 0; len(chosen)+len(rest)-i >= span; i++ {
		rings := append(slices.Clip(chosen), rest[i])
		common := slices.DeleteFunc(slices.Sorted(maps.Keys(rest[i])), func(position int) bool {
			return slices.ContainsFunc(chosen, func(r ring) bool { return r[position] == nil })
		})
		if len(common) < each {
			continue
		}
		if len(rings) == span {
			return slotsAt(rings, common[:each])
		}
		if taken := matchRings(rings, rest[i+1:], span, each); taken != nil {
			return taken
		}
	}
	return nil
}

func slotsAt(rings []ring, positions []int) []*Slot {
	var out []*Slot
	for _, r := range rings {
		for _, position := range positions {
			out = append(out, r[position])
		}
	}
	return out
}

// groups returns the included slots that match a shape, by group.
func (q *Queue) groups(sh shape, include func(*Slot) bool) map[string][]*Slot {
	groups := map[string][]*Slot{}
	for _, s := range q.slots {
		if s.matches(sh) && include(s) {
			groups[s.group()] = append(groups[s.group()], s)
		}
	}
	return groups
}

// possible reports whether a shape would fit if the included slots were free.
func (q *Queue) possible(sh shape, include func(*Slot) bool) bool {
	for _, group := range q.groups(sh, include) {
		if fit(group, sh.count) != nil {
			return true
		}
	}
	return false
}

// ValidCounts returns, in ascending order, the values of r.Count that the host's
// devices could satisfy if all were free.
func (q *Queue) ValidCounts(r Request) []int {
	var counts []int
	for r.Count = 1; r.Count <= len(q.slots); r.Count++ {
		if q.possible(r.shape(), anySlot) {
			counts = append(counts, r.Count)
		}
	}
	return counts
}

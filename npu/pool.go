package npu

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// State is what a device is doing.
type State string

// States of a device. Only a free one is granted.
const (
	StateFree State = "free"
	// StateHeld: a grant has it.
	StateHeld State = "held"
	// StateReclaiming: its grant ended; it is offered again when a probe passed.
	StateReclaiming State = "reclaiming"
	// StateWithdrawn: a fault keeps it back until a probe passes.
	StateWithdrawn State = "withdrawn"
	// StateDrained: an admin keeps it back.
	StateDrained State = "drained"
	// StateBusy: a process outside Skerry uses it.
	StateBusy State = "busy"
	// StateQuarantined: programs fail on it. Only a reset or an admin brings it back.
	StateQuarantined State = "quarantined"
)

// Slot is a device as the queue sees it.
type Slot struct {
	Device Device
	State  State
	Holder string // the request that holds it, or had it last
	// Until is when the holder's limit ends; zero: it has none.
	Until time.Time
}

// matches says whether a device is of a kind that a request can have.
func (s *Slot) matches(sh shape) bool {
	return (sh.kind == "" || s.Device.Kind == sh.kind) && (sh.memory == 0 || s.Device.Memory >= sh.memory)
}

// group is what all devices of one grant have in common: frameworks do not run on
// a mix.
func (s *Slot) group() string { return s.Device.Kind + "\x00" + s.Device.Model }

// comesBack says whether the device is offered again without anybody's doing.
func (s *Slot) comesBack() bool {
	return s.State == StateFree || s.State == StateHeld || s.State == StateReclaiming
}

// choose picks devices for a shape among those that usable allows; nil where it
// does not fit. Without a Topology, it leaves whole cards to others where it can, and takes devices
// that are close to each other: of as few cards as possible, then of one PCI root.
// Of equal choices it takes the lowest numbers.
func choose(slots []*Slot, sh shape, usable func(*Slot) bool) []*Slot {
	groups := map[string][]*Slot{}
	var names []string
	for _, s := range slots {
		if s.State != StateFree || !s.matches(sh) || !usable(s) {
			continue
		}
		g := s.group()
		if groups[g] == nil {
			names = append(names, g)
		}
		groups[g] = append(groups[g], s)
	}
	// The smallest group that fits leaves most to larger requests.
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(len(groups[a]), len(groups[b])) })
	for _, name := range names {
		if taken := fit(groups[name], sh.count); taken != nil {
			return taken
		}
	}
	return nil
}

// card are the devices of one card that may be taken.
type card struct {
	root  string
	slots []*Slot
}

// closest takes n of at least n devices of one group.
func closest(slots []*Slot, n int) []*Slot {
	var taken []*Slot
	for cards := byCard(slots); len(taken) < n; {
		i := nextCard(cards, n-len(taken), rootOf(taken))
		c := cards[i]
		taken = append(taken, c.slots[:min(n-len(taken), len(c.slots))]...)
		cards = slices.Delete(cards, i, i+1)
	}
	return taken
}

// byCard keeps the order of the lowest number on each card.
func byCard(slots []*Slot) []card {
	var cards []card
	at := map[CardID]int{}
	for _, s := range slots {
		i, ok := at[s.Device.Card]
		if !ok || s.Device.Card == Unknown {
			i = len(cards)
			at[s.Device.Card] = i
			cards = append(cards, card{root: pciRoot(s.Device.Bus)})
		}
		cards[i].slots = append(cards[i].slots, s)
	}
	return cards
}

// nextCard is the best of cards for n more devices: of the same PCI root as what
// was taken; then one that has exactly n; then the smallest that has more; then the
// largest.
func nextCard(cards []card, n int, root string) int {
	grade := func(c card) (int, int) {
		away := 1
		if root == "" || c.root == root {
			away = 0
		}
		if free := len(c.slots); free >= n {
			return away, free - n
		}
		return away, 1<<20 - len(c.slots)
	}
	best := 0
	for i := 1; i < len(cards); i++ {
		a1, d1 := grade(cards[i])
		a0, d0 := grade(cards[best])
		if cmp.Or(cmp.Compare(a1, a0), cmp.Compare(d1, d0)) < 0 {
			best = i
		}
	}
	return best
}

func rootOf(taken []*Slot) string {
	if len(taken) == 0 {
		return ""
	}
	return pciRoot(taken[0].Device.Bus)
}

// pciRoot is the part of a PCI address that devices behind one host bridge are
// likely to share: its domain and the upper digit of its bus.
func pciRoot(bus string) string {
	domain, rest, ok := strings.Cut(bus, ":")
	if !ok || rest == "" {
		return ""
	}
	return domain + ":" + rest[:1]
}

package ascend

import (
	"errors"
	"fmt"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"skerry.internal/npu"
)

// server describes a server type. connects states the vendor's rule independently
// of the allocator, on a bit set of n physical ids.
type server struct {
	model          string
	chips, perCard int
	counts         string
	connects       func(set uint, n int) bool
}

func halfCards(set uint) int { return bits.OnesCount((set ^ set>>1) & 0x5555) }

var servers = []server{
	{"910ProB", 8, 1, "[1 2 4 8]", func(s uint, n int) bool { return n == 8 || n != 3 && (s&0xf == 0 || s>>4 == 0) }},
	{"910B3", 8, 1, "[1 2 3 4 5 6 7 8]", func(uint, int) bool { return true }},
	{"910B2C", 16, 1, "[1 2 3 4 5 6 7 8 10 12 14 16]", func(s uint, n int) bool { return s&0xff == 0 || s>>8 == 0 || n > 8 && s&0xff == s>>8 }},
	{"Ascend910", 16, 2, "[1 2 4 6 8 10 12 14 16]", func(s uint, n int) bool { return n == 1 || halfCards(s) == 0 }},
	{"310P3", 8, 2, "[1 2 3 4 5 6 7 8]", func(s uint, _ int) bool { return halfCards(s) <= 1 }},
}

func (s server) queue(t *testing.T) (*npu.Queue, []npu.Device) {
	var chips []chip
	for i := range s.chips {
		chips = append(chips, chip{name: s.model, card: npu.CardID(i / s.perCard), chip: npu.ChipID(i % s.perCard), logic: npu.LogicID(i), physical: npu.Unknown,
			bus: fmt.Sprintf("0000:%x%d:00.0", 12-i%4*4, 1+i/4)})
	}
	q, devices := npu.NewQueue(npu.Policy{}), New(Config{Dev: t.TempDir()}).devices(chips, nil)
	for _, d := range devices {
		q.Offer(d, npu.StateFree)
	}
	return q, devices
}

func (s server) canConnect(free uint, n int) bool {
	for set := free; set > 0; set = (set - 1) & free {
		if bits.OnesCount(set) == n && s.connects(set, n) {
			return true
		}
	}
	return false
}

// A request is granted exactly when some free chips connect, and gets such chips.
func TestLeasesFollowTheTopology(t *testing.T) {
	now := time.Now()
	for _, s := range servers {
		t.Run(s.model, rapid.MakeCheck(func(rt *rapid.T) {
			q, devices := s.queue(t)
			all := uint(1)<<s.chips - 1
			free := all
			for _, i := range rapid.SliceOfN(rapid.IntRange(0, s.chips-1), 0, 6).Draw(rt, "drained") {
				q.Offer(devices[i], npu.StateDrained)
				free &^= 1 << i
			}
			for id, n := range rapid.SliceOfN(rapid.IntRange(1, s.chips), 1, 8).Draw(rt, "counts") {
				err := q.Add(npu.Request{ID: fmt.Sprint(id), Agent: "a", Count: n, Queued: now}, now)
				if errors.Is(err, npu.ErrImpossible) == s.canConnect(all, n) || err != nil && !strings.HasSuffix(err.Error(), s.counts) {
					rt.Fatalf("%d chips: %v", n, err)
				}
				g, ok := q.Next(now)
				var set uint
				for _, d := range g.Devices {
					set |= 1 << d.Physical
				}
				if ok != s.canConnect(free, n) || ok && (bits.OnesCount(set) != n || set&^free != 0 || !s.connects(set, n)) {
					rt.Fatalf("%d of %016b: got %016b", n, free, set)
				}
				free &^= set
				q.Remove(fmt.Sprint(id))
			}
		}))
	}
}

func TestNoReservationForBrokenRings(t *testing.T) {
	q, devices := servers[0].queue(t)
	q.Offer(devices[0], npu.StateDrained)
	q.Offer(devices[4], npu.StateDrained)
	now := time.Now()
	if err := errors.Join(q.Add(npu.Request{ID: "ring", Agent: "a", Count: 4, Queued: now.Add(-time.Hour)}, now), q.Add(npu.Request{ID: "one", Agent: "b", Count: 1, Queued: now}, now)); err != nil {
		t.Fatal(err)
	}
	g, _ := q.Next(now)
	if o, _ := q.Outlook("ring", now); g.Request.ID != "one" || o.Reserved || !o.Scattered {
		t.Errorf("granted %q, outlook %+v", g.Request.ID, o)
	}
}

func TestI8LeaseSurvivesANewLogicID(t *testing.T) {
	q, devices := servers[0].queue(t)
	q.Restore(npu.Grant{Request: npu.Request{ID: "x", Agent: "a"}, Devices: devices[7:]}, time.Now())
	devices[7].Logic = 6
	q.Offer(devices[7], npu.StateFree)
	if s := q.Slots()[7]; s.State != npu.StateHeld || s.Holder != "x" {
		t.Errorf("%+v", s)
	}
}

func TestNodesHavePhysicalIDs(t *testing.T) {
	seven := []int{0, 1, 3, 4, 5, 6, 7}
	for name, c := range map[string]struct {
		model                        string
		cards, physical, nodes, want []int
	}{
		"chip 2 absent":      {"910B3", seven, nil, seven, seven},
		"its node remains":   {"910B3", []int{0, 1, 3}, nil, []int{0, 1, 2, 3}, []int{0, 1, 3}},
		"plug-in 910":        {"910B4", []int{1, 2, 4}, nil, []int{0, 1, 2}, []int{0, 1, 2}},
		"plug-in 310P":       {"310P3", []int{0, 32768}, nil, []int{0, 2}, []int{0, 2}},
		"reported by A3":     {"Ascend910", []int{2, 3}, []int{4, 6}, []int{4, 5, 6}, []int{4, 6}},
		"950 uses logic ids": {"Ascend950PR", []int{2, 3}, []int{4, 6}, []int{0, 1}, []int{0, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			for _, n := range c.nodes {
				h.node(fmt.Sprint("davinci", n), 0o666, 0)
			}
			h.node(managerNode, 0o666, 0)
			var chips []chip
			for i, card := range c.cards {
				chips = append(chips, chip{name: c.model, card: npu.CardID(card), logic: npu.LogicID(i), physical: npu.Unknown, health: npu.HealthOK, bus: fmt.Sprintf("0000:0%d:00.0", i)})
				if c.physical != nil {
					chips[i].physical = npu.PhysicalID(c.physical[i])
				}
			}
			d := New(h.Config)
			devices := d.devices(chips, nil)
			for i, n := range c.want {
				if dev := devices[i]; dev.Fault != nil || filepath.Base(dev.Node) != fmt.Sprint("davinci", n) || string(dev.ID) != fmt.Sprint("ascend", n) {
					t.Errorf("want node %d: %+v", n, dev)
				}
			}
			if needs, err := d.Needs(devices[1:2]); err != nil || !slices.Equal(needs.PCIDevices, []string{"0000:01:00.0"}) {
				t.Errorf("PCI devices %v, %v", needs.PCIDevices, err)
			}
		})
	}
}

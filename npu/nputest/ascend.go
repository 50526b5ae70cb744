package nputest

import (
	"fmt"
	"slices"
	"sync"

	"skerry.internal/npu"
)

// The model of Ascend hosts follows the driver's source, github.com/hicann/driver at ef377e9. Each rule names its file.

// ServerType is a kind of Ascend host.
type ServerType string

// The server types.
const (
	Ascend910 ServerType = "910"      // first generation, in SMP mode
	A2        ServerType = "a2"       // with HCCS
	A2Box16   ServerType = "a2-box16" // with HCCS
	A3        ServerType = "a3"
	Duo       ServerType = "300i-duo"
	Ascend950 ServerType = "950"
)

// ServerTypes returns all types.
func ServerTypes() []ServerType { return []ServerType{Ascend910, A2, A2Box16, A3, Duo, Ascend950} }

// product is what the tool shows of a server type.
type product struct {
	name, version string
	// memory is in MB.
	memory, count, chipsPerCard int
}

var products = map[ServerType]product{
	Ascend910: {"910B", "24.1.0", 32768, 8, 1},
	A2:        {"910B3", "25.2.0", 65536, 8, 1},
	A2Box16:   {"910B2C", "25.2.0", 65536, 16, 1},
	A3:        {"Ascend910", "25.2.0", 65536, 16, 2},
	Duo:       {"310P3", "23.0.2.1", 21527, 8, 2},
	Ascend950: {"Ascend950PR", "25.7.rc1", 131072, 8, 1},
}

// Chip is the state of a simulated chip.
type Chip struct {
	// Codes are its fault codes, such as "80C98008".
	Codes []string
	// Wedged chips allocate and copy, but fail every task on a stream.
	Wedged bool
	// Lost chips no longer respond to the driver.
	Lost bool
	// UsedMB is the memory in use.
	UsedMB    int
	Processes []npu.Process
	// Opens counts those from sandboxes. Resets counts the resets that hit the chip.
	Opens, Resets int

	physical, node int
	owner          *namespaceRecord
}

// Settings are the state of a simulated host.
type Settings struct {
	// IndependentDies is multi-die-policy 1 (dms_product_host.c).
	IndependentDies bool
	// Cgroup, if set, has the physical ids that the host's processes may open.
	Cgroup []int
	// Shared lets several namespaces open a chip (uda_set_dev_share in uda_access.c).
	Shared bool
	// NeedsNodeNames hides a chip whose node has another name than on the host. In the published source,
	// only dcmi_get_driver_health looks for names (dsmi_product_ext.c), and npu-smi does not call it.
	NeedsNodeNames bool
	// InitError, if set, is the code with which the management library fails.
	InitError int
	// SuperPod, if set, replaces the Super Pod ID 7.
	SuperPod int
}

// Mishaps count what a broker must never cause.
type Mishaps struct {
	// Refused opens found a chip in another mount namespace.
	Refused int
	// Confused sandboxes had the address of an ended namespace that the driver still knew.
	Confused int
	// ResetInUse chips belonged to a sandbox when a reset hit them.
	ResetInUse int
}

// Ascend is a simulated host: its kernel driver, management library, npu-smi and runtime.
type Ascend struct {
	// Root has dev, driver, npu-smi, and the toolkit in ascend-toolkit/latest.
	Root string

	kind ServerType
	product
	// hostNamespace is that of the test.
	hostNamespace string

	mu       sync.Mutex
	chips    []*Chip
	settings Settings
	records  []*namespaceRecord
	mishaps  Mishaps
}

// Change calls f with the chip that has the node /dev/davinciN.
func (a *Ascend) Change(node int, f func(*Chip)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f(a.chips[slices.IndexFunc(a.chips, func(c *Chip) bool { return c.node == node })])
}

// Chip returns a copy of the chip that has the node /dev/davinciN.
func (a *Ascend) Chip(node int) (chip Chip) {
	a.Change(node, func(c *Chip) { chip = *c })
	return chip
}

// Set replaces the host's settings.
func (a *Ascend) Set(s Settings) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settings = s
}

// Mishaps returns those so far.
func (a *Ascend) Mishaps() Mishaps {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.mishaps
}

// severities are from the 910B's dms_events_conf.lst. An unlisted code has 1.
var severities = map[string]int{"80F78009": 0, "80E20207": 2, "80CB8001": 2, "80E01801": 3}

// health is the highest severity of the chip's codes (dms_event_converge.c).
func (c *Chip) health() string {
	highest := 0
	for _, code := range c.Codes {
		severity, listed := severities[code]
		if !listed {
			severity = 1
		}
		highest = max(highest, severity)
	}
	return []string{"OK", "Warning", "Alarm", "Critical"}[highest]
}

// bus is the same for both chips of a Duo card.
func (a *Ascend) bus(c *Chip) string {
	if a.kind == Duo {
		return fmt.Sprintf("0000:%02X:00.0", 0xc0+c.physical/2)
	}
	return fmt.Sprintf("0000:%02X:00.0", 0xc0+c.physical)
}

// card is a card as the management library lists it.
type card struct {
	id    int
	chips []*Chip
}

// cards returns the library's view of the chips that a caller has, which are in the order of their logic ids.
// named reports whether the caller has a chip's node under the host's name.
func (a *Ascend) cards(visible []*Chip, named func(*Chip) bool) (cards []card) {
	// The library leaves out a chip whose health it cannot read (dcmi_init_for_server.c, dcmi_init_for_card.c).
	responding := slices.DeleteFunc(slices.Clone(visible), func(c *Chip) bool { return c.Lost || !named(c) })
	for _, c := range responding {
		id := c.physical / a.chipsPerCard
		if a.kind == Duo {
			id = (id + 1) * 32 // plug-in cards have the numbers of their slots
		}
		if a.kind == Ascend950 {
			id = slices.Index(visible, c) // the tool asks dcmiv2_get_device_list for logic ids (npu_info.c)
		}
		if len(cards) == 0 || cards[len(cards)-1].id != id {
			cards = append(cards, card{id: id})
		}
		last := &cards[len(cards)-1]
		last.chips = append(last.chips, c)
	}
	if a.kind != A3 {
		return cards
	}
	// dcmi_init_server_per_device drops a card that lacks a die.
	if !a.settings.IndependentDies {
		return slices.DeleteFunc(cards, func(c card) bool { return len(c.chips) < 2 })
	}
	// dcmi_init_server_support_single_device leaves logic id 0 in the empty place.
	for i, c := range cards {
		if len(c.chips) == 1 {
			cards[i].chips = slices.Insert(c.chips, 1-c.chips[0].physical%2, visible[0])
		}
	}
	return cards
}

package ascend

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

// nodeNumber is N in the chip's /dev/davinciN: the logic id on the 950, and the
// physical id before it.
func nodeNumber(dev npu.Device) int {
	if dev.Physical == npu.Unknown || namedByLogic(dev) {
		return int(dev.Logic)
	}
	return int(dev.Physical)
}

func namedByLogic(dev npu.Device) bool { return strings.HasPrefix(model(dev), "950") }

func (d *Driver) node(n int) string { return filepath.Join(d.cfg.Dev, chipNode+strconv.Itoa(n)) }

// nodeNumbers returns the numbers of the host's chip nodes in ascending order.
func (d *Driver) nodeNumbers() []int {
	entries, _ := os.ReadDir(d.cfg.Dev) // locate reports missing nodes
	var numbers []int
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), chipNode)
		if n, err := strconv.Atoi(digits); ok && err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// undoRenumbering restores the host's ids under a device cgroup, such as Slurm's with
// ConstrainDevices. The driver then lists only the chips that the caller may open and
// numbers them from 0, while /dev keeps all nodes. A driver that ignores the cgroup
// lists more chips, and its ids stand.
func (d *Driver) undoRenumbering(devices []npu.Device, nodes []int) {
	usable := slices.DeleteFunc(slices.Clone(nodes), func(n int) bool { return !d.usable(d.node(n)) })
	if len(usable) == len(nodes) || len(usable) != len(devices) {
		return
	}
	slices.SortStableFunc(devices, func(a, b npu.Device) int {
		return cmp.Or(cmp.Compare(a.Logic, b.Logic), cmp.Compare(a.Physical, b.Physical))
	})
	for i, n := range usable {
		dev := &devices[i]
		switch {
		case namedByLogic(*dev):
			dev.Logic = npu.LogicID(n)
		case dev.Logic != npu.Unknown || dev.Physical != npu.Unknown:
			dev.Logic, dev.Physical = npu.LogicID(slices.Index(nodes, n)), npu.PhysicalID(n)
		}
	}
}

// inferPhysical fills in physical ids, which npu-smi prints only from A3 on. The
// probe compares bus addresses, so a wrong inference offers no wrong chip.
func inferPhysical(devices []npu.Device, nodes []int) {
	if slices.ContainsFunc(devices, func(dev npu.Device) bool { return dev.Physical != npu.Unknown }) {
		return
	}
	npu.Sort(devices)
	board := cardsArePhysical(devices, nodes)
	// Logic ids count the present chips in the order of their physical ids.
	ranked := len(nodes) > 0 && len(nodes) == len(devices) && int(devices[len(devices)-1].Logic) == len(nodes)-1
	for i, dev := range devices {
		switch {
		case dev.Logic == npu.Unknown:
		case board:
			devices[i].Physical = npu.PhysicalID(dev.Card)
		case ranked:
			devices[i].Physical = npu.PhysicalID(nodes[dev.Logic])
		default:
			devices[i].Physical = npu.PhysicalID(dev.Logic)
		}
	}
}

// cardsArePhysical recognizes 910 server boards, whose NPU id is the physical id.
// It tolerates either a chip without a node or a node without a chip.
func cardsArePhysical(devices []npu.Device, nodes []int) bool {
	var cards []int
	matched := 0
	for _, dev := range devices {
		if dev.Chip != 0 || int(dev.Card) < int(dev.Logic) || strings.HasPrefix(model(dev), "310") {
			return false
		}
		if dev.Logic != npu.Unknown {
			cards = append(cards, int(dev.Card))
		}
		if slices.Contains(nodes, int(dev.Card)) {
			matched++
		}
	}
	return slices.IsSorted(cards) && matched > 0 && matched == min(len(devices), len(nodes))
}

package sandbox

import (
	"io/fs"
	"math"
	"strconv"
	"strings"
)

// numaNode counts one execution's devices on a NUMA node, and the CPUs that it has taken there.
type numaNode struct{ devices, taken int }

// cpusPerDevice is infinite for nil, which is a node without any of the devices.
func (n *numaNode) cpusPerDevice() float64 {
	if n == nil {
		return math.Inf(1)
	}
	return float64(n.taken) / float64(n.devices)
}

// nodesOfDevices returns the node of each CPU that shares one with a PCI device. It ignores
// a device whose node is unknown: Linux then reports -1, or has no such file.
func nodesOfDevices(sys fs.FS, addresses []string) map[int]*numaNode {
	devices := map[string]int{}
	for _, address := range addresses {
		if number, err := fs.ReadFile(sys, "bus/pci/devices/"+strings.ToLower(address)+"/numa_node"); err == nil {
			devices[strings.TrimSpace(string(number))]++
		}
	}
	byCPU := map[int]*numaNode{}
	for number, count := range devices {
		node := &numaNode{devices: count}
		entries, _ := fs.ReadDir(sys, "devices/system/node/node"+number) // there is no node -1
		for _, entry := range entries {
			if cpu, err := strconv.Atoi(strings.TrimPrefix(entry.Name(), "cpu")); err == nil {
				byCPU[cpu] = node
			}
		}
	}
	return byCPU
}

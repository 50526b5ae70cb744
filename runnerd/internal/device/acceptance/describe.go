package acceptance

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"skerry.internal/npu"
)

func describeScan(scan npu.Scan) string {
	parts := []string{fmt.Sprintf("%d devices", len(scan.Devices))}
	for _, name := range slices.Sorted(maps.Keys(scan.Versions)) {
		parts = append(parts, name+" "+scan.Versions[name])
	}
	return strings.Join(parts, ", ")
}

func describeDevice(d npu.Device) string {
	topology := "none"
	if d.Topology != nil {
		topology = d.Topology.Name
	}
	return fmt.Sprintf("%s, card %d, chip %d, logic id %d, physical id %d, bus %s, node %s, health %s, topology %s",
		d.Model, d.Card, d.Chip, d.Logic, d.Physical, d.Bus, d.Node, d.Health, topology)
}

// describeNeeds omits the values of the site's variables, as reports are shared.
func describeNeeds(n npu.Needs, inImage bool) string {
	if inImage && n.InImage != nil {
		n = *n.InImage
	}
	var lines []string
	for _, node := range n.Nodes {
		lines = append(lines, "node "+node.Sandbox)
	}
	for _, m := range n.Mounts {
		lines = append(lines, "mount "+m.Sandbox)
	}
	for _, name := range slices.Sorted(maps.Keys(n.Paths)) {
		lines = append(lines, name+" "+strings.Join(n.Paths[name], ":"))
	}
	names := slices.Concat(slices.Sorted(maps.Keys(n.Env)), slices.Sorted(maps.Keys(n.Defaults)))
	return strings.Join(append(lines, fmt.Sprint("groups ", n.Groups), fmt.Sprint("variables ", names)), "\n")
}

package ascend

import (
	"cmp"
	"regexp"
	"strings"

	"skerry.internal/npu"
)

// Topologies returns the rules of the known server types. They follow the
// affinity rules of the vendor's scheduler, MindCluster.
func Topologies() []npu.Topology {
	return []npu.Topology{
		{Name: "none"},
		{Name: "910", RingSize: 4, Counts: []int{1, 2, 4, 8}},
		{Name: "a2-box16", RingSize: 8},
		{Name: "a3", CardSize: 2, Counts: []int{1, 2, 4, 6, 8, 10, 12, 14, 16}},
		{Name: "300i-duo", CardSize: 2},
	}
}

// A plain "910B" is of the first generation; "910B1" to "910B4" are A2.
var (
	firstGeneration = regexp.MustCompile(`^910(Pro|Premium)?[AB]$`)
	generationA2    = regexp.MustCompile(`^(910B|A2G)\d`)
)

func model(dev npu.Device) string { return strings.TrimSpace(strings.TrimPrefix(dev.Model, "Ascend")) }

// serverType names the topology that one chip reveals, or returns "".
func serverType(dev npu.Device) string {
	switch m := model(dev); {
	case isDie(dev), strings.HasPrefix(m, "910") && dev.Chip > 0:
		return "a3"
	case strings.HasPrefix(m, "310P") && dev.Chip > 0:
		return "300i-duo"
	case generationA2.MatchString(m) && dev.Physical >= 8:
		return "a2-box16"
	case firstGeneration.MatchString(m) && int(dev.Card) == int(dev.Physical): // plug-in cards have slot numbers
		return "910"
	}
	return ""
}

// setTopology gives the devices of each model the configured or detected rules. npu-smi resets all
// chips on A3, on A2 with HCCS, and on a 910 in SMP mode (reset_server in npu_chip_set.c).
func (d *Driver) setTopology(devices []npu.Device) {
	detected := map[string]*npu.Topology{}
	for _, t := range Topologies() {
		for _, dev := range devices {
			if serverType(dev) == t.Name {
				detected[model(dev)] = &t
			}
		}
	}
	for i, dev := range devices {
		devices[i].Topology = cmp.Or(d.cfg.Topology, detected[model(dev)])
		devices[i].ResetsHost = strings.HasPrefix(model(dev), "910") || generationA2.MatchString(model(dev))
	}
}

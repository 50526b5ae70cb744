package personal

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"skerry.internal/internal/format/slurm"
)

const (
	usualTime = 4 * time.Hour
	usualCPUs = 8
)

// suggest completes a new pool's keys from sinfo. Sites have limits that sinfo does not
// show, so it returns several candidates, each of which asks for less than the one before.
func suggest(all []slurm.Nodes, given keys) []keys {
	wanted := slurm.ParseGRES(text(given["gres"]))
	cpus, _ := given["cpus"].(int)
	node, found := chooseNodes(all, wanted, cpus)
	if !found { // Slurm will say why
		return []keys{merge(keys{"time_limit": shortTime(time.Hour)}, given)}
	}
	if cpus <= 0 {
		for name, count := range wanted {
			cpus = max(cpus, 1, node.CPUs*count/max(1, node.GRES[name]))
		}
		cpus = cmp.Or(cpus, min(node.CPUs, usualCPUs))
	}
	limit := min(cmp.Or(node.MaxTime, usualTime), usualTime)
	least := keys{"partition": node.Partition, "time_limit": shortTime(min(limit, time.Hour))}
	short := merge(least, keys{"cpus": cpus})
	long := merge(short, keys{"time_limit": shortTime(limit)})
	var memory keys
	// Slurm reports 1 MiB unless the site has configured it. A tenth is left for what the node reserves.
	if share := node.Mebibytes * cpus / node.CPUs * 9 / 10; share >= 1024 {
		memory = keys{"memory": fmt.Sprint(share/1024, "GiB")}
	}
	out := []keys{merge(long, memory, given), merge(long, given), merge(short, memory, given), merge(short, given), merge(least, given)}
	return slices.CompactFunc(out, func(a, b keys) bool { return reflect.DeepEqual(a, b) })
}

// chooseNodes prefers partitions that are up, then the default one, and in a partition the smallest nodes that fit.
func chooseNodes(all []slurm.Nodes, gres map[string]int, cpus int) (best slurm.Nodes, found bool) {
	for _, n := range all {
		fits := n.CPUs >= cpus && !n.Closed()
		for name, count := range gres {
			fits = fits && n.GRES[name] >= count
		}
		smaller := n.Partition == best.Partition && cmp.Or(n.CPUs-best.CPUs, n.Mebibytes-best.Mebibytes) < 0
		better := smaller || n.Default && !best.Default
		if n.Down() != best.Down() {
			better = best.Down()
		}
		if fits && (!found || better) {
			best, found = n, true
		}
	}
	return best, found
}

// merge returns a new map, in which later values replace earlier ones.
func merge(layers ...keys) keys {
	out := keys{}
	for _, layer := range layers {
		maps.Copy(out, layer)
	}
	return out
}

func text(value any) string {
	if value == nil {
		return ""
	}
	return fmt.Sprint(value)
}

func shortTime(d time.Duration) string {
	if d%time.Hour == 0 {
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dm", d/time.Minute)
}

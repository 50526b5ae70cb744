package slurm

import (
	"context"
	"strconv"
	"strings"
)

// Allocatable lowers the CPUs and memory of nodes to what a job can get on each of them. sinfo
// includes what the nodes reserve for the system. If scontrol fails, its figures stay.
func (c Client) Allocatable(ctx context.Context, n Nodes) Nodes {
	nodes, _ := c.run(ctx, "scontrol", "--oneliner", "show", "node", n.Names)
	partition, _ := c.run(ctx, "scontrol", "--oneliner", "show", "partition", n.Partition)
	return n.limitedBy(nodes + "\n" + partition)
}

// limitedBy applies scontrol's records of nodes, followed by that of their partition.
func (n Nodes) limitedBy(records string) Nodes {
	for line := range strings.Lines(records) {
		field := numericFields(line)
		// Older releases do not print CPUEfctv. A site may count cores, not threads, as CPUs.
		perCore := max(1, field["CPUTot"]/max(1, field["Sockets"]*field["CoresPerSocket"]))
		n.CPUs = lowest(n.CPUs, field["CPUEfctv"], field["CPUTot"]-field["CoreSpecCount"]*perCore)
		n.Mebibytes = lowest(n.Mebibytes, field["RealMemory"]-field["MemSpecLimit"], field["MaxMemPerNode"], field["MaxMemPerCPU"]*n.CPUs)
	}
	return n
}

// numericFields returns the KEY=NUMBER words of a record. The first of a key counts, because free text comes last.
func numericFields(record string) map[string]int {
	fields := map[string]int{}
	for word := range strings.FieldsSeq(record) {
		key, text, _ := strings.Cut(word, "=")
		value, err := strconv.ParseUint(text, 10, 31)
		if _, seen := fields[key]; err == nil && !seen {
			fields[key] = int(value)
		}
	}
	return fields
}

// lowest applies the limits that are positive.
func lowest(value int, limits ...int) int {
	for _, limit := range limits {
		if limit > 0 {
			value = min(value, limit)
		}
	}
	return value
}

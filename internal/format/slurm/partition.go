package slurm

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"skerry.internal/internal/base/lazyre"
)

// Nodes are the nodes of one partition that have the same hardware.
type Nodes struct {
	Partition string
	Default   bool
	// State is the partition's: up, down, drain or inactive.
	State string
	// Names is a host list such as n[1-4].
	Names string
	// MaxTime is 0 if jobs have no limit.
	MaxTime time.Duration
	// CPUs is what a job can get on one node, and Mebibytes is the node's memory.
	CPUs, Mebibytes int
	GRES            map[string]int
}

// Closed reports whether the partition refuses new jobs.
func (n Nodes) Closed() bool { return n.State == "drain" || strings.HasPrefix(n.State, "inact") }

// Down reports whether the partition queues jobs, but starts none.
func (n Nodes) Down() bool { return n.State == "down" }

var nodesRow = lazyre.New(`(?m)^([^|\s*]+)(\*?)\|([^|\n]*)\|(\d{1,6})\+?\|(\d{1,10})\+?\|([^|\n]*)\|([^|\n]*)\|([^|\n]*)\|([^|\n]*)$`)

// Partitions lists the nodes of a partition, or of all that the user can see.
func (c Client) Partitions(ctx context.Context, name string) ([]Nodes, error) {
	args := []string{"--noheader", "--exact", "--format=%P|%l|%c|%m|%B|%G|%a|%N"}
	if name != "" {
		args = append(args, "--partition="+name)
	}
	out, err := c.run(ctx, "sinfo", args...)
	return parseNodes(out), err
}

func parseNodes(out string) (all []Nodes) {
	for _, m := range nodesRow().FindAllStringSubmatch(out, -1) {
		n := Nodes{Partition: m[1], Default: m[2] != "", GRES: ParseGRES(m[7]), State: m[8], Names: m[9]}
		n.MaxTime, _ = ParseTime(m[3]) // or "infinite"
		n.CPUs, _ = strconv.Atoi(m[4])
		n.Mebibytes, _ = strconv.Atoi(m[5])
		if most, err := strconv.Atoi(m[6]); err == nil && most > 0 && most < n.CPUs {
			n.CPUs, n.Mebibytes = most, n.Mebibytes*most/n.CPUs
		}
		if n.CPUs > 0 {
			all = append(all, n)
		}
	}
	return all
}

var (
	gresNote  = lazyre.New(`\([^)]*\)`)
	gresEntry = lazyre.New(`^(?:gres[:/])?(\w+)(:[^:=]+?)??(?:[:=](\d{1,6}))?$`)
)

// ParseGRES counts a list such as gpu:a100:4(S:0,1),npu:2 under both NAME and NAME:TYPE.
func ParseGRES(text string) map[string]int {
	counts := map[string]int{}
	for entry := range strings.SplitSeq(gresNote.ReplaceAllString(text, ""), ",") {
		if m := gresEntry.FindStringSubmatch(strings.TrimSpace(entry)); m != nil {
			n, _ := strconv.Atoi(cmp.Or(m[3], "1"))
			if counts[m[1]] += n; m[2] != "" {
				counts[m[1]+m[2]] += n
			}
		}
	}
	return counts
}

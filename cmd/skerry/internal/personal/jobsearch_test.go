package personal

import (
	"context"
	"fmt"
	"testing"

	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

func TestANewPoolGetsTheLargestJobThatSlurmAccepts(t *testing.T) {
	nodes := func(partition, state string, isDefault bool) slurm.Nodes {
		return slurm.Nodes{Partition: partition, State: state, Default: isDefault, CPUs: 16, GRES: map[string]int{"npu": 2}}
	}
	accepts := func(partition string, most int) jobTest {
		return func(pool keys) error {
			if cpus, _ := pool["cpus"].(int); cpus > most || partition != "any" && pool["partition"] != partition {
				return &batch.Error{Reason: batch.InvalidResources, Message: "refused in " + text(pool["partition"])}
			}
			return nil
		}
	}
	outage := func(keys) error { return &batch.Error{Reason: batch.SchedulerDown, Message: "outage"} }
	a, b := nodes("a", "up", false), nodes("b", "up", false)
	all, none := accepts("any", 16), accepts("", 0)
	for _, tt := range []struct {
		name     string
		site     []slurm.Nodes
		ask, try jobTest
		want     string
	}{
		{"reserved cores", []slurm.Nodes{a}, all, nil, "a 14 4h"},
		{"hidden limit", []slurm.Nodes{a}, accepts("a", 13), nil, "a 13 4h"},
		{"one CPU", []slurm.Nodes{a}, accepts("a", 1), nil, "a 1 4h"},
		{"drained nodes", []slurm.Nodes{a}, none, all, "a 14 4h"},
		{"closed partitions", []slurm.Nodes{nodes("x", "inactive", true), nodes("y", "drain", false), nodes("z", "down", false), b}, all, nil, "b 14 4h"},
		{"all are down", []slurm.Nodes{nodes("z", "down", false)}, all, nil, "z 14 4h"},
		{"another group's partition", []slurm.Nodes{a, b}, accepts("b", 16), none, "b 14 4h"},
		{"the default refuses", []slurm.Nodes{nodes("a", "up", true), b}, accepts("b", 16), none, "refused in a"},
		{"all refuse", []slurm.Nodes{a, b}, none, none, "refused in a"},
		{"no partition", nil, none, none, "refused in "},
		{"outage", []slurm.Nodes{a, b}, outage, nil, "outage"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			search := jobSearch{ask: tt.ask, try: tt.try, allocatable: func(_ context.Context, n slurm.Nodes) slurm.Nodes {
				n.CPUs -= 2
				return n
			}}
			pool, err := search.complete(t.Context(), tt.site, keys{"gres": "npu:2"})
			got := fmt.Sprintf("%v %v %v", pool["partition"], pool["cpus"], pool["time_limit"])
			if err != nil {
				got = err.Error()
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

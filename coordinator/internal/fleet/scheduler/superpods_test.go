package scheduler

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"skerry.internal/internal/api/superpod"
)

func TestSuperPodsGetConsecutiveRanks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		pods, runners := map[string]string{}, []string(nil)
		for i, pod := range rapid.SliceOfN(rapid.SampledFrom([]string{"", "1", "2", "3"}), 1, 9).Draw(t, "SuperPoDs") {
			runners = append(runners, fmt.Sprint("r", i))
			pods[runners[i]] = pod
		}
		interrupted := func(order []string) bool {
			for i, a := range order {
				for j, b := range order[i:] {
					returns := slices.ContainsFunc(order[i+j:], func(c string) bool { return pods[c] == pods[a] })
					if pods[a] != "" && pods[b] != "" && pods[a] != pods[b] && returns {
						return true
					}
				}
			}
			return false
		}
		if got := superpod.Alternate(runners, func(r string) string { return pods[r] }); got != interrupted(runners) {
			t.Fatalf("Alternate is %t", got)
		}
		got := slices.Concat(runners[:1], (&Scheduler{superPods: pods}).GroupBySuperPod(runners[0], runners[1:]))
		reorderedInVain := !interrupted(runners) && !slices.Equal(got, runners)
		if interrupted(got) || reorderedInVain || !slices.Equal(slices.Sorted(slices.Values(got)), runners) {
			t.Fatalf("got %v", got)
		}
	})
}

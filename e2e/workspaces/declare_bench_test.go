//go:build bench

package workspaces

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
)

// TestMeasureDeclare times skerry artifact declare after 10,000 commands, each of which adds a file.
func TestMeasureDeclare(t *testing.T) {
	const commands, rounds = 10_000, 5
	d := devtest.New(t)
	c, token := d.Agent("ann")
	result := func(i int) string { return fmt.Sprintf("out/%d/%d.csv", i/100, i) }
	c.Sh(t, "mkdir -p out/{0..99}")
	for i := range commands {
		c.Sh(t, fmt.Sprintf("echo %d > %s", i, result(i)))
	}
	measure := func(history string, last int) {
		var times []time.Duration
		for i := range rounds {
			began := time.Now()
			d.Prints(token, "private", "artifact", "declare", result(last-i))
			times = append(times, time.Since(began).Round(time.Millisecond))
		}
		t.Logf("%s: first %v, median %v", history, times[0], slices.Sorted(slices.Values(times))[rounds/2])
	}
	measure("before a prune", commands-1)
	t.Log(d.Prints(token, "snapshots removed", "workspace", "prune", "--keep", "1000", "--yes"))
	measure("with 1,000 snapshots", commands-1-rounds)
}

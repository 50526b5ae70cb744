// Package wants describes what waiting work asks for, in the same words for every queue.
package wants

import (
	"fmt"
	"math"
	"strings"

	"skerry.internal/internal/api/resources"
)

// Of returns a text such as "2 chips on each of 4 runners, 8 CPUs, 32GiB of memory".
// The amounts are those of one runner, and memory is in bytes. An amount of 0 is left out.
// Work without chips asks for "1 slot".
func Of(chips, nodes uint32, cpus float64, memory uint64) string {
	first := "1 slot"
	if chips > 0 {
		first = count(float64(chips), "chip")
	}
	if nodes > 1 {
		first += fmt.Sprintf(" on each of %d runners", nodes)
	}
	parts := []string{first}
	if cpus > 0 {
		parts = append(parts, count(cpus, "CPU"))
	}
	if memory > 0 {
		parts = append(parts, resources.Size(int64(min(memory, math.MaxInt64)))+" of memory")
	}
	return strings.Join(parts, ", ")
}

func count(n float64, unit string) string {
	if n == 1 {
		return "1 " + unit
	}
	return fmt.Sprintf("%g %ss", n, unit)
}

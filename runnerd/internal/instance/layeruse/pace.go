package layeruse

import (
	"time"

	"skerry.internal/runnerd/internal/instance/instancestate"
)

const (
	// The pause after a refresh is between these multiples of its duration.
	shortestPause, longestPause = 5, 200
	// staleAfter shortens the longest pause, because space that others free can hide a layer's growth until then.
	staleAfter = time.Minute
	// perMiB and perEntry are about the CPU time that a program needs to write that much.
	perMiB, perEntry = time.Millisecond, 20 * time.Microsecond
)

// pace makes the cost of refreshes follow what is written. A refresh looks at every process, and walks the
// layer of each instance that has run. The next one comes early only if the writes since have cost as much.
type pace struct {
	// ended and took describe the last refresh.
	ended time.Time
	took  time.Duration
	// earned is the estimated cost of the changes since.
	earned time.Duration
}

// earn counts a change of the free space, in either direction.
func (p *pace) earn(before, after instancestate.Size) {
	bytes := max(before.Bytes-after.Bytes, after.Bytes-before.Bytes)
	entries := max(before.Entries-after.Entries, after.Entries-before.Entries)
	p.earned += time.Duration(float64(bytes)/(1<<20)*float64(perMiB)) + time.Duration(entries)*perEntry
}

func (p *pace) due(now time.Time) bool {
	paused := now.Sub(p.ended)
	if paused < shortestPause*p.took {
		return false
	}
	return p.earned >= p.took || paused >= min(longestPause*p.took, staleAfter)
}

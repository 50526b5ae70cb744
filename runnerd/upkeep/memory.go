package upkeep

import (
	"context"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"time"
)

const (
	memoryPeriod = 3 * time.Second
	// The daemon is idle if it allocates less than idleBytes in a period.
	idleBytes  = 2 << 20
	burstBytes = 64 << 20
)

// releaseMemory returns the garbage of its start, or of a burst of work, to the host once the daemon
// is idle. The runtime would take minutes, and keep as much again as is in use.
func releaseMemory(ctx context.Context) {
	tick := time.NewTicker(memoryPeriod)
	defer tick.Stop()
	sample := []runtimemetrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	var last, released uint64
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		runtimemetrics.Read(sample)
		now := sample[0].Value.Uint64()
		if now-last < idleBytes && (released == 0 || now-released > burstBytes) {
			debug.FreeOSMemory()
			released = now
		}
		last = now
	}
}

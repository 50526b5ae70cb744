package imagefiles

import (
	"runtime"
	"runtime/debug"
	"sync/atomic"
)

// largeBurst is a number of concurrent reads whose buffers take over 20 MiB.
const largeBurst = 128

// burst frees the buffers of many concurrent reads after the last one. They count toward the
// sandbox's memory limit, and an idle runtime would keep them for minutes.
type burst struct {
	inFlight atomic.Int64
	large    atomic.Bool
}

func (b *burst) begin() {
	if b.inFlight.Add(1) > largeBurst {
		b.large.Store(true)
	}
}

func (b *burst) end() {
	if b.inFlight.Add(-1) == 0 && b.large.Swap(false) {
		runtime.GC() // a sync.Pool keeps its values through one collection
		debug.FreeOSMemory()
	}
}

package imagefiles

import (
	"runtime"
	"testing"
)

func TestOnlyTheEndOfALargeBurstCollectsGarbage(t *testing.T) {
	forced := func() uint32 {
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return stats.NumForcedGC
	}
	var b burst
	for _, reads := range []int{largeBurst, largeBurst + 1, 1} {
		before := forced()
		for range reads {
			b.begin()
		}
		for range reads - 1 {
			b.end()
		}
		early := forced() > before
		b.end()
		if collected := forced() > before; early || collected != (reads > largeBurst) {
			t.Errorf("%d reads: collected is %t, and before the last one %t", reads, collected, early)
		}
	}
}

package pod

import (
	"testing"

	"skerry.internal/runnerd"
)

func TestDiskDefaultsFollowThePodAndItsNode(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for name, c := range map[string]struct{ limit, free, wantLimit, wantMinFree, wantPercent uint64 }{
		"no limit":            {90 * gib, 50 * gib, 0, 256 * mib, 15},
		"small":               {200 * mib, 50 * gib, 190 * mib, 40 * mib, 15},
		"large":               {20 * gib, 50 * gib, 20*gib - 64*mib, 256 * mib, 15},
		"started at 12% free": {0, 12 * gib, 0, 256 * mib, 10},
		"started at 3% free":  {0, 3 * gib, 0, 256 * mib, 0},
	} {
		s := runnerd.DefaultConfig().Store
		applyLimits(&s, c.limit, 100*gib, c.free)
		if uint64(s.DiskLimit) != c.wantLimit || uint64(s.MinFree) != c.wantMinFree || s.MinFreePercent != c.wantPercent {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

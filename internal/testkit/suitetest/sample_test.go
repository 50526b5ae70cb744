package suitetest

import (
	"slices"
	"strconv"
	"testing"
)

func TestSamplesRepeatAndReachEveryCase(t *testing.T) {
	t.Setenv("SKERRY_LONG", "")
	seen := map[int]bool{}
	for seed := range 30 {
		t.Setenv(SampleEnv, strconv.Itoa(seed))
		got := SampleRange(t, 2, 8)
		if len(got) != 2 || got[0] >= got[1] || !slices.Equal(got, SampleRange(t, 2, 8)) {
			t.Fatalf("seed %d: %v", seed, got)
		}
		for _, i := range got {
			seen[i] = true
		}
	}
	if len(seen) != 8 {
		t.Errorf("only %v were chosen", seen)
	}
}

func TestLongAndUnseededRunsHaveAllCases(t *testing.T) {
	for seed, long := range map[string]string{"": "", "abc": "1"} {
		t.Setenv(SampleEnv, seed)
		t.Setenv("SKERRY_LONG", long)
		if got := SampleRange(t, 2, 8); len(got) != 8 {
			t.Errorf("seed %q, long %q: %v", seed, long, got)
		}
	}
}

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
		if got := Share([]int{1, 2, 3}, "a", []string{"a", "b"}); len(got) != 3 {
			t.Errorf("seed %q, long %q: the share is %v", seed, long, got)
		}
	}
}

func TestSharesHaveEachCaseOnce(t *testing.T) {
	t.Setenv("SKERRY_LONG", "")
	cases, variants := []int{0, 1, 2, 3, 4, 5, 6}, []string{"a", "b", "c"}
	ranFirstCase := map[string]bool{}
	for seed := range 30 {
		t.Setenv(SampleEnv, strconv.Itoa(seed))
		var all []int
		for _, variant := range variants {
			share := Share(cases, variant, variants)
			if len(share) < 2 {
				t.Fatalf("seed %d: %s has only %v", seed, variant, share)
			}
			if share[0] == 0 {
				ranFirstCase[variant] = true
			}
			all = append(all, share...)
		}
		slices.Sort(all)
		if !slices.Equal(all, cases) {
			t.Fatalf("seed %d: the shares have %v", seed, all)
		}
	}
	if len(ranFirstCase) != len(variants) {
		t.Errorf("only %v ever ran the first case", ranFirstCase)
	}
}

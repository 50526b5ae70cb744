package instances

import (
	"slices"
	"testing"
)

func TestI10EachFamilyLeavesInstancesToTheNext(t *testing.T) {
	for _, c := range []struct {
		limits Limits
		want   []int
	}{
		{Limits{Max: 1152, Reserve: 115}, []int{1037, 58, 29, 14, 7, 4, 2, 1, 0}},
		{Limits{Max: 8, Reserve: 1}, []int{7, 1, 0}},
		{Limits{Max: 8}, []int{8, 0}},
	} {
		var got []int
		for live := 0; len(got) < len(c.want); {
			own := 0
			for ; c.limits.admit(live, own) == nil; own++ {
				live++
			}
			got = append(got, own)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%+v: the families got %v, want %v", c.limits, got, c.want)
		}
	}
}

package chunking

import (
	"slices"
	"testing"
)

func TestHoleFilledDuringTheScan(t *testing.T) {
	for _, c := range []struct {
		seeks []int64 // alternating results of SEEK_DATA and SEEK_HOLE
		want  []Extent
	}{
		{[]int64{0, 10, 20, 100}, []Extent{{0, 10}, {20, 80}}},
		{[]int64{5, 10, 10, 20, 20, 30, 90, 100}, []Extent{{5, 25}, {90, 10}}},
		{[]int64{0, 10, 10, 200}, nil},
	} {
		i := -1
		h := findHoles(func(int64, int) (int64, error) { i++; return c.seeks[i], nil }, 100)
		if !slices.Equal(h.Data, c.want) || h.Sparse != (c.want != nil) {
			t.Errorf("seeks %v: got %+v, want %v", c.seeks, h, c.want)
		}
	}
}

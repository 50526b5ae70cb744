package userns

import (
	"slices"
	"testing"
)

func TestExchanged(t *testing.T) {
	parent := []Range{{0, 500, 1}, {1, 9000, 99}}
	for id, want := range map[int][]Range{
		0:   {{1, 1, 99}, {0, 0, 1}},
		10:  {{1, 1, 9}, {11, 11, 89}, {0, 10, 1}, {10, 0, 1}},
		500: {{1, 1, 99}, {500, 0, 1}},
	} {
		if got := Exchanged(parent, 0, id); !slices.Equal(got, want) {
			t.Errorf("with %d: %v, want %v", id, got, want)
		}
	}
}

package chain

import (
	"slices"
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var nine = &skerryv1.Chain{Steps: make([]*skerryv1.ChainStep, 9)}

func TestParseSteps(t *testing.T) {
	for text, want := range map[string][]uint32{"3": {3}, "3, 5 - 7,6": {3, 5, 6, 7}, "9-9": {9}, "0": nil, "10": nil, "7-5": nil, "-3": nil, "3-": nil, "1--2": nil, "x": nil, "": nil} {
		if got, err := ParseSteps(strings.Split(text, ","), nine); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func FuzzParseSteps(f *testing.F) {
	f.Add("1,2-9")
	f.Fuzz(func(t *testing.T, text string) {
		got, _ := ParseSteps(strings.Split(text, ","), nine)
		if len(got) > 9 || slices.ContainsFunc(got, func(n uint32) bool { return n < 1 || n > 9 }) {
			t.Error(got)
		}
	})
}

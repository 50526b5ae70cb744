package execution

import (
	"strings"
	"testing"
)

func TestBoundLinesCountsWhatItCuts(t *testing.T) {
	text := strings.Repeat("line\n", 100)
	head, tail, cut := boundLines(text, "", 20)
	if cut == 0 || uint64(len(head)+len(tail))+cut != uint64(len(text)) {
		t.Errorf("%d + %d + %d cut of %d", len(head), len(tail), cut, len(text))
	}
	if h, tl, c := boundLines("a\n", "b\n", 20); h != "a\n" || tl != "b\n" || c != 0 {
		t.Errorf("short text was cut: %q %q %d", h, tl, c)
	}
}

package skillpack

import (
	"fmt"
	"strings"
	"testing"
)

func withMetadata(metadata string) []byte {
	return []byte("---\nname: a\ndescription: b\nmetadata: " + metadata + "\n---\n")
}

var expandingMetadata = map[string]string{
	"repeated keys": "{" + strings.Repeat("a,", 1000) + "}",
	"aliases":       "{a: &a [" + strings.Repeat("0,", 300) + "], b: [" + strings.Repeat("*a,", 300) + "]}",
	"cycle":         "&a {a: *a}",
	"deep":          "{a: " + strings.Repeat("[", 500) + strings.Repeat("]", 500) + "}",
	"wide":          "{a: [" + strings.Repeat("0,", 30000) + "]}",
}

func TestFrontMatterLimits(t *testing.T) {
	for name, metadata := range expandingMetadata {
		if _, err := ParseManifest(withMetadata(metadata)); err == nil || !strings.Contains(err.Error(), "over the limit of") {
			t.Errorf("%s: %.200v", name, err)
		}
	}
	var large strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&large, "key%d: *shared, ", i)
	}
	m, err := ParseManifest(withMetadata("{first: &shared [x, y], " + large.String() + "}"))
	if err != nil || len(m.Metadata) != 2001 {
		t.Errorf("%d keys, %v", len(m.Metadata), err)
	}
}

package imagestore

import (
	"os"
	"strings"
	"testing"

	"skerry.internal/internal/linux/layer"
)

func TestAnEarlierVersionsFlatTreeIsRemovedWhenUnused(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	name := strings.TrimPrefix(f.upload("ann", "app", small(t, "x")).Id, "sha256:") + "-0123456789abcdef"
	current, err := f.flatDir(t.Context(), "ann", "app", "command", []string{"/workspace"}, nil)
	must(t, err)
	old, err := f.trees.ensure(t.Context(), name, func(to *target) (string, layer.Size, error) {
		return name, layer.Size{}, os.Mkdir(to.dir, 0o755)
	})
	must(t, err)
	for _, held := range []bool{true, false} {
		must(t, f.evictor.removeOrphans(t.Context()))
		if _, err := os.Stat(old); (err == nil) != held {
			t.Errorf("held %v: %v", held, err)
		}
		f.Release("command")
	}
	_, err = os.Stat(current)
	must(t, err)
}

package imagestore

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/internal/testkit/imagetest"
)

//skerry:test slow norace
func TestAnUnlistedDirectoryKeepsItsMode(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	wantMode := func(root string, mode fs.FileMode) {
		t.Helper()
		info, err := os.Stat(filepath.Join(root, "tmp"))
		must(t, err)
		if info.Mode().Perm() != mode {
			t.Errorf("got %v, want %v", info.Mode(), mode)
		}
	}
	for _, mode := range []fs.FileMode{0o775, 0o777} { // the images share their top layer
		f.upload("ann", "app", imagetest.Image{}.With(t, imagetest.Dir("tmp", int64(mode), 0)).With(t, imagetest.Text("tmp/x", 0o644, "x")))
		flat, err := f.flatDir(t.Context(), "ann", "app", "test", nil, nil)
		must(t, err)
		wantMode(flat, mode)
	}
	f.restart()
	for i := range maxSnapshotLayers + 2 {
		root, id := f.root("ann", "app")
		wantMode(root.Path(), 0o777)
		must(t, os.WriteFile(filepath.Join(root.Path(), fmt.Sprint(i)), []byte("kept"), 0o644))
		_, err := f.Commit(t.Context(), "ann", id, root, "app", nil)
		must(t, err)
	}
	if got := f.read("ann", "app", "0"); got != "kept" {
		t.Errorf("after the squash, the first snapshot's file has %q", got)
	}
}

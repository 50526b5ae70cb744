package environments

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
)

// What is taken is gone from its place at once, and from the disk at the end, also
// where an earlier daemon did not come to it.
func TestTrash(t *testing.T) {
	dir := t.TempDir()
	gone, scratch := filepath.Join(dir, ".gone"), filepath.Join(dir, "scratch")
	for _, d := range []string{filepath.Join(gone, "left/by/another"), filepath.Join(scratch, "a/b")} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	bin := newTrash(gone, slog.New(slog.DiscardHandler))
	for range 2 { // the second time there is nothing
		if err := bin.take(scratch); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Lstat(scratch); !os.IsNotExist(err) {
			t.Errorf("still there: %v", err)
		}
	}
	bin.close()
	if left, err := os.ReadDir(gone); err != nil || len(left) != 0 {
		t.Errorf("left: %v %v", left, err)
	}
}

// A call can outlast the daemon's stop. What it deletes is left to the next daemon.
func TestClosedTrashRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		gone, scratch := filepath.Join(dir, ".gone"), filepath.Join(dir, "scratch")
		if err := os.Mkdir(scratch, 0o700); err != nil {
			t.Fatal(err)
		}
		bin := newTrash(gone, log)
		bin.close()
		var used []string
		if err := bin.takeAfter(scratch, func(moved string) { used = append(used, moved) }); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(used) != 1 {
			t.Fatalf("last uses: %v", used)
		}
		if _, err := os.Lstat(used[0]); err != nil {
			t.Errorf("removed after close: %v", err)
		}
		newTrash(gone, log).close()
		if left, err := os.ReadDir(gone); err != nil || len(left) != 0 {
			t.Errorf("the next daemon left: %v %v", left, err)
		}
	})
}

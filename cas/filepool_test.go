package cas_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"skerry.internal/cas"
)

func TestFilePool(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, source := t.TempDir(), t.TempDir()
	store, err := cas.Open(t.Context(), t.TempDir(), cas.Config{})
	check(err)
	defer store.Close()
	pool := &cas.FilePool{Dir: dir + "/pool", NeedsTime: func(path string) bool { return path == "timed" }}
	restore := func(dest string, second int64, script os.FileMode) map[string]os.FileInfo {
		modes := map[string]os.FileMode{"plain": 0o600, "timed": 0o644, "script": script}
		for name, mode := range modes {
			check(os.WriteFile(source+"/"+name, []byte(name), mode))
			check(os.Chmod(source+"/"+name, mode))
			check(os.Chtimes(source+"/"+name, time.Time{}, time.Unix(second, 0)))
		}
		root, err := os.Open(source)
		check(err)
		defer root.Close()
		shot, err := store.Snapshot(t.Context(), root, cas.SnapshotOptions{})
		check(err)
		_, err = store.Restore(t.Context(), shot.Tree, dest, cas.RestoreOptions{UID: -1, GID: -1, Pool: pool})
		check(err)
		files := map[string]os.FileInfo{}
		for name := range modes {
			files[name], err = os.Stat(dest + "/" + name)
			check(err)
		}
		return files
	}
	a, b := restore(dir+"/a", 100, 0o600), restore(dir+"/b", 200, 0o700)
	if !os.SameFile(a["plain"], b["plain"]) {
		t.Error("equal files are not shared")
	}
	if b["timed"].ModTime().Unix() != 200 || a["script"].Mode() != 0o644 || b["script"].Mode() != 0o755 {
		t.Errorf("time %v, modes %v and %v", b["timed"].ModTime(), a["script"].Mode(), b["script"].Mode())
	}
	for _, step := range []struct {
		remove string
		left   int
	}{{"none", 5}, {"a", 3}, {"b", 0}} {
		check(os.RemoveAll(dir + "/" + step.remove))
		check(pool.Prune(t.Context()))
		if left, _ := filepath.Glob(pool.Dir + "/*/*"); len(left) != step.left {
			t.Errorf("without %s, the pool has %d files, want %d", step.remove, len(left), step.left)
		}
	}
}

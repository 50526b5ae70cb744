package releasetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

func TestConcurrentCallersShareOneBuild(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	// This go command only counts its calls. It takes long enough for them to overlap.
	if err := os.WriteFile("go", []byte("#!/bin/sh\necho built >>builds\nsleep 0.3\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	run(t, exec.Command("sh", "-ec", "git init -q; git add go; git -c user.name=a -c user.email=a@example.org commit -qm x"))
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			t.Run("caller", func(t *testing.T) { Binaries(t, dir, "HEAD") })
		})
	}
	callers.Wait()
	builds, err := os.ReadFile(filepath.Join(dir, "builds"))
	if err != nil || string(builds) != "built\n" {
		t.Errorf("builds: %q, %v", builds, err)
	}
}

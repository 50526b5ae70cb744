// Package releasetest builds the programs of earlier releases.
package releasetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/gofrs/flock"

	"skerry.internal/internal/testkit/suitetest"
)

// Binaries builds a release from Git history. The result is kept in the user's cache directory.
// Concurrent callers, also in other processes, wait for one build.
func Binaries(t *testing.T, repository, release string) string {
	t.Helper()
	if out, err := exec.Command("git", "-C", repository, "cat-file", "-e", release).CombinedOutput(); err != nil {
		suitetest.Require(t, "a Git clone with commit "+release, fmt.Errorf("%w: %s", err, out))
	}
	cache, err := os.UserCacheDir()
	dir := filepath.Join(cache, "skerry", release)
	if err != nil || os.MkdirAll(dir, 0o755) != nil {
		dir = t.TempDir()
	}
	complete := filepath.Join(dir, "built-with-"+runtime.Version())
	if _, err := os.Stat(complete); err == nil {
		return dir
	}
	// One lock covers all releases, so that the dependencies that they share are compiled once too.
	lock := flock.New(filepath.Join(filepath.Dir(dir), "releases.lock"))
	if err := lock.Lock(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Unlock() }()
	if _, err := os.Stat(complete); err == nil {
		return dir
	}
	source := t.TempDir()
	run(t, exec.Command("bash", "-o", "pipefail", "-c", `git -C "$0" archive "$1" | tar -x -C "$2"`, repository, release, source))
	Build(t, source, dir)
	if err := os.WriteFile(complete, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Build compiles the programs of a source tree into dir, and returns dir.
func Build(t *testing.T, source, dir string) string {
	t.Helper()
	cmd := exec.Command("go", "-C", source, "build", "-trimpath", "-buildvcs=false", "-tags=grpcnotrace", "-ldflags=-s -w", "-o", dir+"/", "./cmd/...")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	run(t, cmd)
	return dir
}

func run(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
}

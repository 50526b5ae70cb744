// Package compat checks the built programs against the promises of the releases
// named in testdata/releases. See docs/compatibility.md.
package compat

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"skerry.internal/internal/suitetest"
)

const repository = "../.."

// currentBinaries returns the directory of the programs under test.
func currentBinaries(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("SKERRY_BIN"); dir != "" {
		return dir
	}
	return build(t, repository, t.TempDir())
}

// releasedBinaries builds a release from Git history. The result is kept in the
// user's cache directory.
func releasedBinaries(t *testing.T, release string) string {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", release).CombinedOutput(); err != nil {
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
	source := t.TempDir()
	extract := exec.Command("tar", "-x", "-C", source)
	extract.Stdin = strings.NewReader(output(t, exec.Command("git", "-C", repository, "archive", release)))
	output(t, extract)
	build(t, source, dir)
	check(t, os.WriteFile(complete, nil, 0o644))
	return dir
}

func build(t *testing.T, source, dir string) string {
	t.Helper()
	cmd := exec.Command("go", "-C", source, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", dir+"/", "./cmd/...")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	output(t, cmd)
	return dir
}

// output runs a command that must succeed and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// missing skips a test that lacks a prerequisite, unless all are required.
func missing(t *testing.T, what string) {
	t.Helper()
	if os.Getenv("SKERRY_REQUIRE_PROBES") != "" && os.Geteuid() == 0 {
		t.Fatalf("needs %s; run make setup", what)
	}
	t.Skipf("needs %s; run make setup", what)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

// Package compat checks the built programs against the promises of the releases
// named in testdata/releases. See docs/reference/compatibility.md.
package compat

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/e2e/internal/releasetest"
)

const repository = "../.."

// currentBinaries returns the directory of the programs under test.
func currentBinaries(t *testing.T) string {
	t.Helper()
	if dir := os.Getenv("SKERRY_BIN"); dir != "" {
		return dir
	}
	return releasetest.Build(t, repository, t.TempDir())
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

package main

import (
	"slices"
	"strings"
	"time"
)

// suite is a make target that CI adds when certain files change.
type suite struct {
	target string
	// cost is its time on two cores with warm caches.
	cost time.Duration
	// paths has prefixes of the files that it checks.
	paths []string
}

// suites is in the order in which they get CI's time.
var suites = []suite{
	{"cross", time.Minute, []string{"client/", "cmd/skerry/", "internal/adapter/", "go.mod"}},
	{"test-install", time.Minute, []string{"deploy/package/", "deploy/systemd/", "deploy/demo/", "docs/operate/", "Makefile"}},
	{"test-wheel", 6 * time.Minute, []string{"deploy/package/", "deploy/scripts/test-wheel.sh", "deploy/scripts/version.sh", "pyproject.toml", "docs/start/"}},
	{"test-hosts", 4 * time.Minute, []string{"sandbox/", "internal/linux/", "cmd/runnerd-shim/", "deploy/scripts/test-hosts.sh"}},
	{"vmtest", 8 * time.Minute, []string{"sandbox/", "internal/linux/", "cmd/runnerd-shim/", "deploy/vmtest/", "deploy/apparmor/"}},
	{"test-site-calls", 2 * time.Minute, []string{"sandbox/", "internal/linux/", "cmd/runnerd-shim/", "e2e/site/", "deploy/scripts/test-site-calls.sh"}},
	{"test-slurm", 15 * time.Minute, []string{"internal/adapter/slurm/", "internal/adapter/provision/"}},
	{"test-packages", 15 * time.Minute, []string{"deploy/package/", "deploy/systemd/"}},
}

// A change to installerPaths adds all tests that need one of installerTools.
var (
	installerPaths = []string{"envmgr/"}
	installerTools = []string{"micromamba", "packages", "python3.6", "python3.15", "r", "rattler", "uv"}
)

// touches reports whether the edits include a file below one of the paths, other than a test.
func (e edits) touches(paths []string) bool {
	return slices.ContainsFunc(e.files, func(file string) bool {
		isSuite := strings.HasPrefix(file, "deploy/vmtest/") || strings.HasPrefix(file, "e2e/site/")
		isTest := isTestCode(file) && !isSuite
		return !isTest && slices.ContainsFunc(paths, func(prefix string) bool { return strings.HasPrefix(file, prefix) })
	})
}

func needsInstaller(t *testCase) bool {
	return slices.ContainsFunc(t.needs, func(tool string) bool { return slices.Contains(installerTools, tool) })
}

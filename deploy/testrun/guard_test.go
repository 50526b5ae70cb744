package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

const leaking = `package x

import (
	"os/exec"
	"testing"
)

func sh(t *testing.T, script string) {
	if out, err := exec.Command("sh", "-c", script).CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
}

func TestDaemon(t *testing.T)  { sh(t, "setsid sh -c 'sleep 54321 & wait' >/dev/null 2>&1 &") }
func TestExiting(t *testing.T) { sh(t, "sleep 0.2 >/dev/null 2>&1 &") }
func TestMount(t *testing.T)   { sh(t, "mkdir -p left && mount -t tmpfs none left") }
func TestUnmount(t *testing.T) { sh(t, "mkdir -p left && mount -t tmpfs none left && umount left") }
func TestHidden(t *testing.T)  { sh(t, "tcsh") }

//skerry:test needs=tcsh
func TestDeclared(t *testing.T) { sh(t, "tcsh") }
`

//skerry:test slow
func TestAProcessThatIsLeftBehindFails(t *testing.T) {
	o := testOptions(t)
	all := enterModule(t, map[string]string{"x/x_test.go": leaking})
	if summary, passed := runTests(t, o, all, "Exiting"); !passed {
		t.Error("a process that exits by itself fails:", summary)
	}
	o.grace = time.Second // this process never exits
	summary, passed := runTests(t, o, all, "Daemon")
	left := regexp.MustCompile(`left process (\d+) behind, in .*/x: sleep 54321`).FindStringSubmatch(summary)
	if passed || left == nil {
		t.Fatal(passed, summary)
	}
	if argv, _ := os.ReadFile("/proc/" + left[1] + "/cmdline"); strings.Contains(string(argv), "54321") {
		t.Error("the process still runs")
	}
}

//skerry:test slow
func TestAMountThatIsLeftBehindFails(t *testing.T) {
	o := isolatedOptions(t)
	all := enterModule(t, map[string]string{"x/x_test.go": leaking})
	if summary, passed := runTests(t, o, all, "Unmount"); !passed {
		t.Error(summary)
	}
	if summary, passed := runTests(t, o, all, "Mount"); passed || !strings.Contains(summary, "/x/left (tmpfs)") {
		t.Error(passed, summary)
	}
}

//skerry:test slow
func TestAnUndeclaredToolFailsWhereItIsInstalled(t *testing.T) {
	o := isolatedOptions(t)
	for range 2 { // the second copy must not take the place of the hidden one
		bin := t.TempDir()
		check(t, os.WriteFile(filepath.Join(bin, "tcsh"), []byte("#!/bin/sh\n"), 0o755))
		t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	}
	all := enterModule(t, map[string]string{"x/x_test.go": leaking})
	if summary, passed := runTests(t, o, all, "Declared"); !passed {
		t.Error(summary)
	}
	if summary, passed := runTests(t, o, all, "Hidden"); passed || !strings.Contains(summary, "tcsh") || !strings.Contains(summary, "needs=TOOL above the test") {
		t.Error(passed, summary)
	}
}

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const fakeMake = `[ "$2" != ci-suites ] || { echo vmtest; exit; }
echo ran $1
[ $1 = test-readme ] || exit 0
`

// runCI runs .ci/run with a make whose target test-readme runs a script. It returns what follows the step's own output.
func runCI(t *testing.T, script string, env ...string) (report string, err error) {
	t.Helper()
	bin := t.TempDir()
	for name, text := range map[string]string{"make": fakeMake + script, "git": ""} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/bash\n"+text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("bash", "../../.ci/run")
	cmd.Env = append(append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH")), env...)
	out, err := cmd.CombinedOutput()
	before, report, _ := strings.Cut(string(out), "======== report ========\n")
	if strings.Contains(before, "ran vmtest") != (err == nil) {
		t.Errorf("the last step must run only if all pass: %v\n%s", err, out)
	}
	return report, err
}

func wantInOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := text
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("no %q at its place in:\n%s", part, text)
		}
	}
}

func TestCIEndsWithItsFailures(t *testing.T) {
	const end = "ci: make test-readme failed with status "
	for name, c := range map[string]struct {
		script string
		want   []string
	}{
		"tests": {`printf -- '--- FAIL: cas TestA\n  got 1\n' >$SKERRY_TEST_FAILURES; seq 900; exit 2`,
			[]string{"got 1", "failed tests:\n--- FAIL: cas TestA\n" + end + "2\n"}},
		"lint":    {`seq 900; echo 'a.go:1:2: unused'; exit 2`, []string{"a.go:1:2: unused\n" + end}},
		"VM case": {`echo 'no cgroup'; echo 'FAIL quota (1)'; seq 900; exit 2`, []string{"no cgroup", "failed tests:\nFAIL quota (1)\n" + end}},
		"timeout": {`printf 'panic: test timed out\n\trunning tests:\n\t\tTestB\n'; seq 900; exit 2`, []string{"TestB", end}},
		// Each step must get these signals, though it runs in the background.
		"signal":       {`kill -INT $$; exit 0`, []string{end + "130"}},
		"left process": {`tail -f /dev/null --pid=$CI_TEST_PID & exit 3`, []string{end + "3"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			report, err := runCI(t, c.script, fmt.Sprint("CI_TEST_PID=", os.Getpid()))
			if err == nil {
				t.Error("the run passed")
			}
			wantInOrder(t, report, c.want...)
		})
	}
}

func TestCIPassesWithoutAReport(t *testing.T) {
	if report, err := runCI(t, ""); err != nil || report != "" {
		t.Errorf("%v: %s", err, report)
	}
}

func TestCIEndsAStepThatHangs(t *testing.T) {
	out, err := exec.Command("bash", "-ec", "CI_SECONDS=0; source ../../.ci/step.sh; step sleep infinity").CombinedOutput()
	if err == nil {
		t.Error("the run passed")
	}
	wantInOrder(t, string(out), "time limit\nci: sleep infinity failed with status 124\n")
}

func TestTimeoutsEndWithTheRun(t *testing.T) {
	for _, c := range []struct{ left, wanted, most time.Duration }{{time.Hour, time.Minute, time.Minute}, {time.Minute, time.Hour, time.Minute}, {time.Minute, 0, time.Minute}, {-time.Hour, time.Hour, time.Second}} {
		if got := (ciRun{deadline: time.Now().Add(c.left)}).timeout(c.wanted); got <= 0 || got > c.most {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

const failing = `package x

import (
	"strings"
	"testing"
	"time"
)

func TestPass(t *testing.T)   {}
func TestFail(t *testing.T)   { t.Error("differs:\ngot 1"); t.Log("the daemon said:", strings.Repeat("\nnoise", 900), "\nlast words") }
func TestQueued(t *testing.T) { t.Parallel() }
func TestPanic(t *testing.T)  { go func() { var m map[int]int; m[0]++ }(); time.Sleep(time.Hour) }
func TestHang(t *testing.T)   { t.Run("inner", func(*testing.T) { time.Sleep(time.Hour) }) }
`

func TestFailuresAreRecordedForCI(t *testing.T) {
	o, all := testOptions(t), enterModule(t, map[string]string{"x/x_test.go": failing})
	for run, want := range map[string][]string{
		"Pass|Fail":    {"x TestFail\n", "got 1", "last words"},
		"Queued|Panic": {"x TestPanic", "panic: assignment to entry in nil map", "x_test.go:12"},
		"Hang":         {"--- FAIL: x", "panic: test timed out"},
	} {
		o.ci = ciRun{failures: filepath.Join(t.TempDir(), "failures")}
		if run == "Hang" {
			o.ci.deadline = time.Now()
		}
		if _, passed := runTests(t, o, all, run); passed {
			t.Errorf("%s passed", run)
		}
		text, err := os.ReadFile(o.ci.failures)
		if err != nil {
			t.Fatal(err)
		}
		wantInOrder(t, string(text), want...)
		if strings.Count(string(text), "\n") > 100 || strings.Contains(string(text), "TestQueued") || strings.Contains(string(text), "TestPass") {
			t.Errorf("%s: too much:\n%s", run, text)
		}
	}
}

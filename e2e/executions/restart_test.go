package executions

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The daemon is killed while an execution prints: it runs on, its log has every
// line once, its exit code is right (I2, F05).
//
//skerry:test quick exempt=restarted,away: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestI2ExecutionSurvivesKill9(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := startPrepared(t, d, c, `for i in $(seq 5); do echo line $i; done; until [ -e go ]; do sleep 0.05; done; for i in $(seq 6 50); do echo line $i; done; exit 7`)
	d.Eventually("five lines", func() bool { return strings.Contains(c.Log(t, e.Id, ""), "line 5\n") })
	for range 2 {
		d.Kill()
		d.Start()
		c = d.Admin()
		if got := c.Get(t, e.Id); got.State != "running" {
			t.Fatalf("after a restart the execution is %s (%v)", got.State, got.Verdict)
		}
	}
	d.Signal("go")
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, "failed", "exited")
	if end.Verdict.GetExitCode() != 7 {
		t.Fatalf("exit code %d", end.Verdict.GetExitCode())
	}
	var want strings.Builder
	for i := range 50 {
		fmt.Fprintf(&want, "line %d\n", i+1)
	}
	if got := c.Log(t, e.Id, ""); got != want.String() {
		t.Fatalf("log after restarts:\n%s", got)
	}
}

// A limit and its verdict hold for what an earlier daemon started.
//
//skerry:test exempt=restarted,away: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestI2LimitsSurviveKill9(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_LIMITS_MEMORY=64MiB")
	d.RequireCgroups()
	c := d.Admin()
	e := startPrepared(t, d, c, `echo up; until [ -e go ]; do sleep 0.05; done; exec python3 -c 'x = bytearray(1 << 30)'`)
	d.Eventually("it runs", func() bool { return c.Log(t, e.Id, "") == "up\n" })
	d.Kill()
	d.Start()
	c = d.Admin()
	d.Signal("go")
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, "failed", "oom_killed")
	if end.Usage.GetPeakMemoryBytes() < 32<<20 {
		t.Errorf("usage %v", end.Usage)
	}
}

func TestI2AMeasuredMemoryLimitNeedsNoDaemon(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_LIMITS_MEMORY=64MiB", "SKERRY_RUNNERD_SANDBOX_NO_CGROUPS=true")
	c := d.Admin()
	e := c.Start(t, `echo up; until [ -e go ]; do sleep 0.05; done; exec python3 -c 'import time; x = b"x" * (128 << 20); time.sleep(3600)'`, nil)
	d.Eventually("it runs", func() bool { return c.Log(t, e.Id, "") == "up\n" })
	dataDir := d.DataDirOf(c.Get(t, e.Id))
	d.Kill()
	d.Signal("go")
	d.Eventually("it has ended", func() bool {
		_, err := os.Stat(filepath.Join(dataDir, "executions", e.Id, "exit.json"))
		return err == nil
	})
	d.Start()
	end := d.Admin().Wait(t, e.Id)
	devtest.WantState(t, end, "failed", "oom_killed")
	if end.Usage.GetPeakMemoryBytes() != 0 {
		t.Errorf("it had a cgroup: %v", end.Usage)
	}
}

// An execution ends while no daemon lives; queued ones wait. All is taken up again.
func TestI2EndWhileTheDaemonIsDown(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	first := c.Start(t, "echo begun; until [ -e go ]; do sleep 0.05; done; rm go; echo made > made; exit 4", nil)
	second := c.Start(t, "cat made > copy; echo second", nil)
	d.Eventually("the first runs", func() bool { return c.Log(t, first.Id, "") != "" })
	dataDir := d.DataDirOf(c.Get(t, first.Id))
	d.Kill()
	d.Signal("go")
	d.Eventually("the first has ended", func() bool {
		_, err := os.Stat(filepath.Join(dataDir, "executions", first.Id, "exit.json"))
		return err == nil
	})
	d.Start()
	c = d.Admin()
	one, two := c.Wait(t, first.Id), c.Wait(t, second.Id)
	devtest.WantState(t, one, "failed", "exited")
	devtest.WantState(t, two, "completed", "exited")
	if one.Verdict.GetExitCode() != 4 || strings.Join(one.Changes.Created, " ") != "made" || two.Snapshot.Parent != one.Snapshot.Digest {
		t.Fatalf("first %v, second %v", one, two)
	}
	if c.Read(t, "copy") != "made\n" {
		t.Fatal("the second ran before the first had ended")
	}
}

// Killed over and over in the middle of short executions: each runs exactly once.
func TestI3NothingIsLostOrRunTwiceUnderKills(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	const each = 8
	rounds := suitetest.SampleRange(t, 3, 6)
	var ids []string
	for _, r := range rounds {
		c := d.Admin()
		for i := range each {
			ids = append(ids, c.Start(t, fmt.Sprintf("echo %d.%d >> ran", r, i), nil).Id)
		}
		time.Sleep(time.Duration(r*7) * time.Millisecond) // varies the point of the kill
		d.Kill()
		d.Start()
	}
	c := d.Admin()
	for _, id := range ids {
		devtest.WantState(t, c.Wait(t, id), "completed", "exited")
	}
	var want strings.Builder
	for _, r := range rounds {
		for i := range each {
			fmt.Fprintf(&want, "%d.%d\n", r, i)
		}
	}
	if got := c.Read(t, "ran"); got != want.String() {
		t.Fatalf("ran:\n%s\nwant:\n%s", got, want.String())
	}
}

// The supervisor is killed: nothing of the sandbox lives on, the outcome is
// unknown and never invented (F09), and the workspace goes on.
func TestI3LostSupervisorIsUnknown(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := c.Start(t, "echo before > f; while :; do echo x >> g; sleep 0.01; done", nil)
	d.Eventually("it writes", func() bool {
		matches, _ := filepath.Glob(filepath.Join(d.DataDirOf(c.Get(t, e.Id)), "workspaces", "*", "tree", "g"))
		return len(matches) == 1
	})
	killShim(t, filepath.Join(d.DataDirOf(c.Get(t, e.Id)), "executions", e.Id))
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, skerryv1.StateUnknown, skerryv1.VerdictLost)
	if end.Verdict.ExitCode != nil {
		t.Fatalf("an exit code was invented: %v", end.Verdict)
	}
	next := c.Sh(t, `a=$(wc -c < g); sleep 0.3; [ $a = $(wc -c < g) ]`)
	devtest.WantState(t, next, "completed", "exited")
}

func TestStopAndStartInOrder(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := c.Start(t, "sleep 2; echo end", nil)
	d.Stop()
	d.Start()
	c = d.Admin()
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, "completed", "exited")
	if end.Stdout.Text != "end\n" {
		t.Fatalf("output %q", end.Stdout.Text)
	}
}

// A daemon that is told to stop while calls wait, a log is followed and the
// link is up ends in order and soon.
func TestStopIsPrompt(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := c.Start(t, "echo up; sleep 300", nil)
	d.Eventually("it runs", func() bool { return c.Log(t, e.Id, "") == "up\n" })
	stream, err := c.Executions.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: e.Id}))
	if err != nil {
		t.Fatal(err)
	}
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		for stream.Receive() {
		}
	}()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		d.Stop()
	}()
	waittest.Receive(t, "skerry dev stops", stopped)
	<-followed
	d.Start()
	c = d.Admin()
	if got := c.Get(t, e.Id); got.State != "running" {
		t.Fatalf("after the restart the execution is %s", got.State)
	}
	if _, err := c.Executions.CancelExecution(t.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: e.Id})); err != nil {
		t.Fatal(err)
	}
}

// An execution whose directory somebody removed while it ran is not run again
// beside itself.
//
//skerry:test exempt=restarted,away: it needs a sandbox that the daemon's process has prepared, and reads that process's counters
func TestI3RemovedDirectoryIsNoSecondRun(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, secret := d.Agent("a")
	id := startPrepared(t, d, c, "echo run >> /workspace/runs; sleep 300").Id
	d.Eventually("the command has written", func() bool {
		found, err := filepath.Glob(filepath.Join(d.Dir, "data", "runner", "workspaces", "*", "tree", "runs"))
		return err == nil && len(found) == 1
	})
	d.Kill()
	if err := os.RemoveAll(filepath.Join(d.Dir, "data", "runner", "executions", id)); err != nil {
		t.Fatal(err)
	}
	d.Start()
	c = d.Client(secret)
	devtest.WantState(t, c.Wait(t, id), skerryv1.StateUnknown, skerryv1.VerdictLost)
	if got := c.Read(t, "runs"); got != "run\n" {
		t.Fatalf("runs: %q", got)
	}
}

// The command follows on over a crash of the daemons, at the same byte.
func TestF14TheCommandFollowsAcrossARestart(t *testing.T) {
	t.Parallel()
	address := devtest.FreePort(t)
	d := devtest.NewWith(t, []string{"--listen", address})
	c := d.Admin()
	e := c.Start(t, `for i in $(seq 40); do echo line $i; until [ $i -lt 20 -o -e go ]; do sleep 0.05; done; done; exit 3`, nil)
	follow := exec.Command(filepath.Join(devtest.BinDir, "skerry"), "exec", "logs", "--follow", e.Id)
	follow.Env = d.Env()
	var out bytes.Buffer
	follow.Stderr = os.Stderr
	lines, err := follow.StdoutPipe()
	if err := errors.Join(err, follow.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(&out, lines, 60); err != nil {
		t.Fatal(err)
	}
	d.Kill()
	d.Signal("go")
	d.Start()
	_, _ = io.Copy(&out, lines)
	if err := follow.Wait(); err != nil {
		t.Fatal(err)
	}
	var want strings.Builder
	for i := range 40 {
		fmt.Fprintf(&want, "line %d\n", i+1)
	}
	if out.String() != want.String() {
		t.Fatalf("followed:\n%s", out.String())
	}
}

// What a command was started with is not left on disk: it may hold secrets.
func TestInputsAreForgotten(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := c.Wait(t, c.Start(t, "cat > /dev/null", &skerryv1.RunOptions{Env: map[string]string{"SECRET": "hunter2-env"}, Stdin: []byte("hunter2-stdin")}).Id)
	devtest.WantState(t, e, "completed", "exited")
	d.Eventually("the inputs are gone", func() bool {
		found := false
		err := filepath.WalkDir(filepath.Join(d.Dir, "data", "runner", "executions"), func(path string, entry os.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			b, err := os.ReadFile(path)
			found = found || bytes.Contains(b, []byte("hunter2"))
			return err
		})
		return err == nil && !found
	})
}

package workspaces

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI11MappedWriteOnTmpfsIsCommitted(t *testing.T) {
	t.Parallel()
	c := devtest.NewDevOnTmpfs(t, "600m").Admin()
	c.Sh(t, "printf 1 > f")
	c.Sh(t, "touch other") // now the stat cache trusts f
	c.WantOutput(t, `python3 -c 'import mmap; f = open("f", "r+b"); mmap.mmap(f.fileno(), 0)[0] += 1'; cat f`, nil, "2")
	if text := c.Read(t, "f"); text != "2" {
		t.Errorf("the snapshot has %q", text)
	}
}

//skerry:test exempt=away: it expects the workspace in the storage report of its home, to which a visitor cannot return once that disk is short
func TestI10HistoryStopsOnlyItsAgent(t *testing.T) {
	t.Parallel()
	const rewrite = "head -c 50M /dev/urandom > f"
	d := devtest.NewDevOnTmpfs(t, "600m", "SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=60MiB")
	a, ann := d.Agent("ann")
	b, bob := d.Agent("bob")
	var last *skerryv1.Execution
	completed := 0
	for range 12 {
		e, err := a.TryShell(t, rewrite, nil)
		if err == nil && e.State == skerryv1.StateCompleted {
			last = e
			completed++
		} else if err != nil && !strings.Contains(problem.Of(err).GetRemedy(), "skerry workspace prune --keep 1") {
			t.Fatal(err)
		}
		b.WantOutput(t, "head -c 1M /dev/urandom > g; echo ok", nil, "ok\n")
	}
	if completed < 3 || completed > 5 {
		t.Fatalf("ann was stopped after %d commands", completed)
	}
	d.Prints(ann, "^f", "sh", "ls")
	d.Prints(ann, `\n1 .*execution`, "workspace", "history")
	d.Prints(d.Ready.Token, `(?s)\nann .* 50.0 MiB +[12][05]0.\d MiB .*\nbob .*ann gets no new work.*old snapshots`, "runner", "storage", "local")
	d.MCPOverHTTP(t, ann).Shows("run_shell", `{"command":"true"}`, "workspace_prune with keep_snapshots 1")
	d.Prints(bob, "NOT_FOUND", "workspace", "prune", "--keep", "1", "--workspace", last.Workspace)
	d.Prints(ann, "--keep must be", "workspace", "prune", "--keep", "0")

	d.Prints(d.Ready.Token, `^skerry: warning: undeclared results .*: 1\nfreed [12][05]0.\d MiB`, "workspace", "prune", "--keep", "1", "--workspace", last.Workspace)
	d.Prints(ann, "workspace_pruned", "inbox")
	a.WantOutput(t, rewrite+"; echo again", nil, "again\n")
	d.MCPOverHTTP(t, ann).Shows("workspace_prune", `{"keep_snapshots":1,"logs":true}`, "older snapshots 0 B.* logs 0 B")
}

//skerry:test exempt=restarted,away: it writes into the runner's directory, and fills its disk only once, although a restart can free enough for the commit
func TestI10FullDiskCanBeSeenAndLeft(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "512m", "SKERRY_RUNNERD_STORE_MIN_FREE=16MiB") // on a smaller disk, the result's own rate could fill it
	b, bob := d.Agent("bob")
	// The result is larger than the reserve, which a garbage collection releases for a moment.
	e := b.Start(t, "head -c 24M /dev/urandom > result; echo written; until [ -e go ]; do sleep 0.05; done", devtest.Background())
	d.Eventually("the command has written", func() bool { return b.Get(t, e.Id).GetStdout().GetText() != "" })
	filler := d.Dir + "/filler"
	devtest.FillDisk(t, filler)
	if err := os.WriteFile(d.Dir+"/data/runner/workspaces/"+e.Workspace+"/tree/go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	stream, err := b.Executions.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: e.Id}))
	if err != nil {
		t.Fatal(err)
	}
	for !strings.Contains(stream.Msg().GetProblem(), "disk is full") {
		if !stream.Receive() {
			t.Fatalf("the follower got no cause: %v", stream.Err())
		}
	}
	_ = stream.Close()
	d.Prints(d.Ready.Token, "still cannot be committed: the runner's disk is full", "workspace", "repair", "--workspace", e.Workspace)
	for i := range 100 { // the coordinator shares the disk, and its log still grows
		d.Agent(fmt.Sprint("other", i))
	}
	d.Prints(bob, `\nbob .* 24.0 MiB`, "workspace", "storage")
	if stuck := scrape(t, d, "skerry_runner_workspaces_stuck"); stuck != "1" {
		t.Errorf("%q stuck workspaces", stuck)
	}

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if done := b.Wait(t, e.Id); !outlastedFullDisk(done) {
		t.Errorf("the command that ran on the full disk: %v", done)
	}
	b.WantOutput(t, "wc -c < result", nil, "25165824\n")
	if stuck := scrape(t, d, "skerry_runner_workspaces_stuck"); stuck != "0" {
		t.Errorf("%q stuck workspaces afterwards", stuck)
	}
}

func TestI10RunnerStartsAndPrunesOnAFullDisk(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "")
	disk := a.Dir + "/one"
	if err := os.Mkdir(disk, 0o711); err != nil {
		t.Fatal(err)
	}
	devtest.MountTmpfs(t, disk, "160m")
	a.More = map[string]string{"one": "store: {min_free: 1MiB}\n"}
	a.Node("one")
	a.Up("one")
	ada := a.Mover("ada")
	var id string
	for range 4 {
		id = ada.On(t, "one", "head -c 4M /dev/urandom > f").Workspace
	}
	for _, keep := range []string{"3", "2"} { // the reserves must come back
		a.Crash("one")
		devtest.FillDisk(t, disk+"/filler")
		a.Nodes["one"].Start()
		a.Up("one")
		devtest.FillDisk(t, disk+"/filler")
		if res := devtest.OperateJSON[skerryv1.PruneStorageResponse](a, "workspace", "prune", "--keep", keep, "--workspace", id); res.FreedBytes < 4<<20 {
			t.Fatalf("pruned: %v", res)
		}
	}
}

//skerry:test exempt=away: it mounts a small disk for the runner on which it expects its command
func TestI10RunningWriterIsStoppedBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "160m", "SKERRY_RUNNERD_STORE_MIN_FREE=80MiB")
	a, _ := d.Agent("ann")
	e := a.Sh(t, "while :; do head -c 1M /dev/zero >> big || true; sleep 0.1; done")
	if e.State != skerryv1.StateCancelled || !strings.Contains(e.Verdict.GetDetail(), "about to fill the runner's disk; delete files, or use another runner") {
		t.Errorf("the writer: %s %v", e.State, e.Verdict)
	}
}

// scrape returns the value of a metric without labels.
func scrape(t *testing.T, d *devtest.Dev, name string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.Ready.MetricsURL, nil)
	if err != nil {
		t.Fatal(err)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(res.Body)
	_, rest, _ := strings.Cut(string(text), "\n"+name+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

//skerry:test exempt=restarted: it fills the disk that has the file in which a new daemon tells the test that it is ready
func TestACommandCanBeCancelledOnAFullDisk(t *testing.T) {
	t.Parallel()
	d := devtest.NewDevOnTmpfs(t, "200m", "SKERRY_RUNNERD_STORE_MIN_FREE=16MiB")
	b, _ := d.Agent("bob")
	e := b.Start(t, "echo up; sleep 1000", devtest.Background())
	d.Eventually("the command runs", func() bool { return b.Get(t, e.Id).GetStdout().GetText() != "" })
	filler := d.Dir + "/filler"
	devtest.FillDisk(t, filler)
	devtest.Succeed(t, b.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: e.Id, WaitMs: new(uint32(0))})
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, b.Wait(t, e.Id), skerryv1.StateCancelled, skerryv1.VerdictCancelled)
}

// outlastedFullDisk reports whether a command exited with 0, and failed only if it is marked. It has
// no mark if a garbage collection has freed some space before the runner looked.
func outlastedFullDisk(e *skerryv1.Execution) bool {
	states := map[string]string{ending.Exited: skerryv1.StateCompleted, ending.HostDisk: skerryv1.StateFailed}
	return e.Verdict.Kind == skerryv1.VerdictExited && e.Verdict.GetExitCode() == 0 && e.State == states[e.Verdict.Cause]
}

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func mountTmpfs(t *testing.T, dir, size string) {
	t.Helper()
	if err := unix.Mount("small", dir, "tmpfs", 0, "mode=755,size="+size); err != nil {
		if os.Geteuid() == 0 {
			t.Fatal(err)
		}
		t.Skip("no small disk without root: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// newDevOnTmpfs starts skerry dev on a file system of its own.
func newDevOnTmpfs(t *testing.T, size string, env ...string) *dev {
	t.Helper()
	d := &dev{t: t, extra: env, dir: t.TempDir()}
	mountTmpfs(t, d.dir, size)
	t.Cleanup(func() {
		d.kill()
		if t.Failed() {
			t.Logf("skerry dev said:\n%s", d.log.String())
		}
	})
	d.start()
	return d
}

func TestI11MappedWriteOnTmpfsIsCommitted(t *testing.T) {
	t.Parallel()
	c := newDevOnTmpfs(t, "600m").admin()
	c.sh(t, "printf 1 > f")
	c.sh(t, "touch other") // now the stat cache trusts f
	c.wantOutput(t, `python3 -c 'import mmap; f = open("f", "r+b"); mmap.mmap(f.fileno(), 0)[0] += 1'; cat f`, nil, "2")
	if text := c.read(t, "f"); text != "2" {
		t.Errorf("the snapshot has %q", text)
	}
}

func TestI10HistoryStopsOnlyItsAgent(t *testing.T) {
	t.Parallel()
	const rewrite = "head -c 50M /dev/urandom > f"
	d := newDevOnTmpfs(t, "600m", "SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=60MiB")
	a, ann := d.agent("ann")
	b, bob := d.agent("bob")
	var last *skerryv1.Execution
	for range 12 {
		e, err := a.tryShell(t, rewrite, nil)
		if err == nil && e.State == skerryv1.StateCompleted {
			last = e
		} else if err != nil && !strings.Contains(problem.Of(err).GetRemedy(), "skerry workspace prune --keep 1") {
			t.Fatal(err)
		}
		b.wantOutput(t, "head -c 1M /dev/urandom > g; echo ok", nil, "ok\n")
	}
	if seq := last.GetSnapshot().GetSeq(); seq < 3 || seq > 5 {
		t.Fatalf("ann was stopped after %d commands", seq)
	}
	d.prints(ann, "^f", "sh", "ls")
	d.prints(ann, `\n1 .*execution`, "workspace", "history")
	d.prints(d.ready.Token, `(?s)\nann .* 50.0 MiB +[12][05]0.\d MiB .*\nbob .*ann gets no new work.*old snapshots`, "runner", "storage", "local")
	d.mcpHTTP(t, ann).shows("run_shell", `{"command":"true"}`, "workspace_prune with keep_snapshots 1")
	d.prints(bob, "NOT_FOUND", "workspace", "prune", "--keep", "1", "--workspace", last.Workspace)
	d.prints(ann, "--keep must be", "workspace", "prune", "--keep", "0")

	d.prints(d.ready.Token, `^freed [12][05]0.\d MiB`, "workspace", "prune", "--keep", "1", "--workspace", last.Workspace)
	d.prints(ann, "workspace_pruned", "inbox")
	a.wantOutput(t, rewrite+"; echo again", nil, "again\n")
	d.mcpHTTP(t, ann).shows("workspace_prune", `{"keep_snapshots":1,"logs":true}`, "older snapshots 0 B.* logs 0 B")
}

func TestI10FullDiskCanBeSeenAndLeft(t *testing.T) {
	t.Parallel()
	d := newDevOnTmpfs(t, "200m", "SKERRY_RUNNERD_STORE_MIN_FREE=16MiB")
	b, bob := d.agent("bob")
	e := b.start(t, "head -c 3M /dev/urandom > result; echo written; until [ -e go ]; do sleep 0.05; done", background())
	d.eventually("the command has written", func() bool { return b.get(t, e.Id).GetStdout().GetText() != "" })
	filler := d.dir + "/filler"
	fillDisk(t, filler)
	if err := os.WriteFile(d.dir+"/data/runner/workspaces/"+e.Workspace+"/tree/go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	stream, err := b.ex.FollowExecutionLogs(t.Context(), connect.NewRequest(&skerryv1.FollowExecutionLogsRequest{ExecutionId: e.Id}))
	if err != nil {
		t.Fatal(err)
	}
	for !strings.Contains(stream.Msg().GetProblem(), "disk is full") {
		if !stream.Receive() {
			t.Fatalf("the follower got no cause: %v", stream.Err())
		}
	}
	_ = stream.Close()
	d.prints(d.ready.Token, "still cannot be committed: the runner's disk is full", "workspace", "repair", "--workspace", e.Workspace)
	for i := range 100 { // the coordinator shares the disk, and its log still grows
		d.agent(fmt.Sprint("other", i))
	}
	d.prints(bob, `\nbob .* 3.0 MiB`, "workspace", "storage")
	if stuck := d.scrape(t, "skerry_runner_workspaces_stuck"); stuck != "1" {
		t.Errorf("%q stuck workspaces", stuck)
	}

	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	wantState(t, b.wait(t, e.Id), skerryv1.StateCompleted, skerryv1.VerdictExited)
	b.wantOutput(t, "wc -c < result", nil, "3145728\n")
	if stuck := d.scrape(t, "skerry_runner_workspaces_stuck"); stuck != "0" {
		t.Errorf("%q stuck workspaces afterwards", stuck)
	}
}

// fillDisk appends to a file until no space is left.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	for block := make([]byte, 64<<10); err == nil; {
		_, err = f.Write(block)
	}
	if _ = f.Close(); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
}

func TestI10RunnerStartsAndPrunesOnAFullDisk(t *testing.T) {
	t.Parallel()
	a := newApart(t, "")
	disk := a.dir + "/one"
	if err := os.Mkdir(disk, 0o711); err != nil {
		t.Fatal(err)
	}
	mountTmpfs(t, disk, "160m")
	a.more = map[string]string{"one": "store: {min_free: 1MiB}\n"}
	a.node("one")
	a.up("one")
	ada := a.mover("ada")
	var id string
	for range 4 {
		id = ada.on(t, "one", "head -c 4M /dev/urandom > f").Workspace
	}
	for _, keep := range []string{"3", "2"} { // the reserves must come back
		a.crash("one")
		fillDisk(t, disk+"/filler")
		a.nodes["one"].start()
		a.up("one")
		fillDisk(t, disk+"/filler")
		if res := operateJSON[skerryv1.PruneStorageResponse](a, "workspace", "prune", "--keep", keep, "--workspace", id); res.FreedBytes < 4<<20 {
			t.Fatalf("pruned: %v", res)
		}
	}
}

func TestI10RunningWriterIsStoppedBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	d := newDevOnTmpfs(t, "160m", "SKERRY_RUNNERD_STORE_MIN_FREE=80MiB")
	a, _ := d.agent("ann")
	e := a.sh(t, "while :; do head -c 1M /dev/zero >> big || true; sleep 0.1; done")
	if e.State != skerryv1.StateCancelled || !strings.Contains(e.Verdict.GetDetail(), "about to fill the runner's disk; delete files, or use another runner") {
		t.Errorf("the writer: %s %v", e.State, e.Verdict)
	}
}

// scrape returns the value of a metric without labels.
func (d *dev) scrape(t *testing.T, name string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, d.ready.MetricsURL, nil)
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

//go:build bench

package workspaces

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TestMeasureChangedFiles changes 1,000 of 100,000 files, each in another directory.
// A transfer is timed from the command's last write, so it includes the source's commit.
func TestMeasureChangedFiles(t *testing.T) {
	a := devtest.NewApart(t, "", "one", "two")
	m := a.Mover("ann")
	// Both sides generate the tree, which is quicker than a first copy.
	const generate = `python3 -c 'import os, random
random.seed(1)
for d in range(2000):
    os.makedirs(path := f"data/{d // 20}/{d % 20}")
    for f in range(50):
        with open(f"{path}/f{f:02}", "wb") as out:
            out.write(random.randbytes(1024))'`
	other := m.Start(t, generate, &skerryv1.RunOptions{Runner: "two"})
	m.On(t, "one", generate)
	m.Wait(t, other.Id)
	from, to := m.Workspace(t, "one"), m.Workspace(t, "two")
	data := func(runner, id string) string {
		return filepath.Join(a.Dir, runner, "workspaces", id, "tree", "data") + "/"
	}
	source, mirror := data("one", from), t.TempDir()
	copyData(t, m, from, to)
	rsync(t, source, mirror)

	var commits, transfers, peers, restores []time.Duration
	var snapshots []string
	for round := range 5 {
		syscall.Sync()
		e := m.On(t, "one", fmt.Sprintf(`for f in data/{0..99}/{0..9}/f%02d; do echo edited >>$f; done; date +%%s%%N`, round))
		committed := time.Now()
		copyData(t, m, from, to)
		copied := time.Now()
		edited, err := strconv.ParseInt(strings.TrimSpace(m.Log(t, e.Id, "stdout")), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		commits, transfers = append(commits, committed.Sub(time.Unix(0, edited))), append(transfers, copied.Sub(time.Unix(0, edited)))
		peers, snapshots = append(peers, rsync(t, source, mirror)), append(snapshots, e.Snapshot.Digest)
	}
	rsync(t, "--dry-run", "--itemize-changes", "--checksum", "--no-times", "--no-owner", "--no-group", source, data("two", to))
	for _, snapshot := range slices.Backward(snapshots[:len(snapshots)-1]) {
		syscall.Sync()
		start := time.Now()
		if err := devtest.CallErr(m.Workspaces.RestoreWorkspace, &skerryv1.RestoreWorkspaceRequest{Workspace: &skerryv1.WorkspaceSelector{Runner: "one"}, Snapshot: snapshot}); err != nil {
			t.Fatal(err)
		}
		restores = append(restores, time.Since(start))
	}
	p50 := func(d []time.Duration) float64 { return slices.Sorted(slices.Values(d))[len(d)/2].Seconds() }
	t.Logf("1%% of 100,000 files changed, p50: transfer %.3f s (source commit %.3f s), rsync -a %.3f s, ratio %.2f (no budget); restore %.3f s",
		p50(transfers), p50(commits), p50(peers), p50(transfers)/p50(peers), p50(restores))
}

func copyData(t *testing.T, m *devtest.Mover, from, to string) {
	tr := m.Transfer(t, &skerryv1.StartTransferRequest{Source: from, Target: to, Conflict: skerryv1.ConflictOverwrite}, "data:data")
	for !skerryv1.TransferEnded(tr.State) {
		res, err := m.Tr.GetTransfer(t.Context(), connect.NewRequest(&skerryv1.GetTransferRequest{TransferId: tr.Id, WaitMs: 30000}))
		if err != nil {
			t.Fatal(err)
		}
		tr = res.Msg.Transfer
	}
	if tr.State != skerryv1.StateCompleted || tr.Counts.Completed < 100_000 {
		t.Fatal(tr)
	}
}

// rsync times rsync -a, which must print nothing.
func rsync(t *testing.T, args ...string) time.Duration {
	start := time.Now()
	if out, err := exec.CommandContext(t.Context(), "rsync", append([]string{"-a"}, args...)...).CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("rsync: %v\n%.2000s", err, out)
	}
	return time.Since(start)
}

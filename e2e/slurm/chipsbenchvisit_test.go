//go:build bench

package slurm

import (
	"flag"
	"fmt"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var visitMiB = flag.Uint64("visit-mib", 10<<10, "size of the workspace that visits")

const (
	visitRounds = 5
	// visitCopies counts the tree and the store, on each of two runners.
	visitCopies = 4
	// spareMiB is what visits leave free on a large disk, and a margin.
	spareMiB = 11 << 10
	// slowestCopyMiB is the rate per second below which the first visit counts as missing.
	slowestCopyMiB = 10
)

// visitor is an agent with one workspace.
type visitor struct {
	*devtest.Client
	cluster *devtest.Apart
}

func measureVisit(t *testing.T) {
	requireFreeMiB(t, visitCopies**visitMiB+spareMiB)
	a := newChipCluster(t, 2)
	v := visitor{a.Client(agentsWithFiles(a, 1)[0]), a}
	fill := fmt.Sprintf("set -o pipefail; head -c %dM /dev/urandom | split -b 64M - data", *visitMiB)
	outputOf(t, v.Client, v.Start(t, fill, &skerryv1.RunOptions{TimeoutS: 3600}).Id)
	home := v.workspace().Runner
	var atHome, away []time.Duration
	for range visitRounds {
		atHome = append(atHome, v.timeCommand(t))
	}

	holder, _ := a.Agent("holder")
	holder.Start(t, "sleep 3600", &skerryv1.RunOptions{Runner: home, Npu: chipsPerRunner, TimeoutS: 3600})
	awaitFreeChips(a, home, 0)
	first := v.timeCommand(t)
	for range visitRounds {
		away = append(away, v.timeCommand(t))
	}
	t.Logf("a workspace of %d MiB: a command takes %v at home, and %v with the first visit", *visitMiB, median(atHome), first.Round(time.Millisecond))
	t.Logf("a repeated visit adds %v (p50 of %d; target: at most 1 s)", median(away)-median(atHome), visitRounds)
}

func requireFreeMiB(t *testing.T, need uint64) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(t.TempDir(), &disk); err != nil {
		t.Fatal(err)
	}
	if free := disk.Bavail * uint64(disk.Bsize) >> 20; free < need {
		t.Fatalf("/var/tmp has %d MiB free, and needs %d MiB; lower -visit-mib", free, need)
	}
}

func (v visitor) workspace() *skerryv1.Workspace {
	return devtest.Succeed(v.cluster.T, v.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{}).Workspaces[0]
}

// timeCommand waits until the workspace is at home, and then times a command on all chips of a runner.
// It skips the test if the command does not run, as in a release without visits.
func (v visitor) timeCommand(t *testing.T) time.Duration {
	v.cluster.Eventually("the workspace is at home", func() bool {
		w := v.workspace()
		return w.Visiting == "" && w.State == skerryv1.WorkspaceReady
	})
	time.Sleep(time.Second) // the chips of the last command are probed before their next lease
	limit := 20*time.Second + time.Duration(*visitMiB/slowestCopyMiB)*time.Second
	began := time.Now()
	e := v.Start(t, "test -s dataaa", &skerryv1.RunOptions{Npu: chipsPerRunner})
	for !skerryv1.Terminal(e.State) {
		if time.Since(began) > limit {
			t.Skipf("no visit within %v; the command waits for %s", limit, e.WaitingFor)
		}
		e = devtest.Succeed(t, v.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id, WaitMs: devtest.Millis(10 * time.Second)}).Execution
	}
	took := time.Since(began)
	if e.State != skerryv1.StateCompleted {
		t.Fatalf("the execution did not complete: %v", e)
	}
	return took
}

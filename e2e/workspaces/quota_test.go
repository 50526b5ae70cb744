package workspaces

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestWorkspaceQuota(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=1MiB")
	c := d.Admin()
	// The command ignores SIGTERM, so that it finishes the file even if the runner notices it sooner.
	e := c.Sh(t, "trap '' TERM; head -c 2000000 /dev/zero > big; exit 0")
	if e.State != skerryv1.StateFailed || e.Verdict.Kind != skerryv1.VerdictQuotaExceeded || e.Verdict.Limit != "workspace_bytes" || e.Verdict.GetExitCode() != 0 {
		t.Fatalf("over the quota: %s %v", e.State, e.Verdict)
	}
	if e.Snapshot.GetBytes() != 2000000 {
		t.Fatalf("what the command left is not committed: %v", e.Snapshot)
	}
	_, err := c.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: "more", Content: &skerryv1.WriteFileRequest_Text{Text: "x"}}))
	if p := problem.Of(err); p.GetReason() != problem.LimitExceeded || !strings.Contains(p.GetLimit(), "limits.workspace_bytes") {
		t.Fatalf("a write over the quota: %v", err)
	}
	if e := c.Sh(t, "rm big"); e.State != skerryv1.StateCompleted {
		t.Fatalf("making room: %v", e.Verdict)
	}
	if _, err := c.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Path: "more", Content: &skerryv1.WriteFileRequest_Text{Text: "x"}})); err != nil {
		t.Fatal(err)
	}
}

// A command that fills the disk is stopped long before its time limit, and what
// it left is committed.
func TestWorkspaceQuotaWhileACommandRuns(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=20MiB")
	c := d.Admin()
	e := c.Sh(t, "while :; do head -c 1M /dev/zero >> big; sleep 0.02; done")
	if e.State != skerryv1.StateFailed || e.Verdict.Kind != skerryv1.VerdictQuotaExceeded || e.Verdict.Limit != "workspace_bytes" || e.Verdict.Signal != "SIGTERM" {
		t.Fatalf("a disk bomb: %s %v", e.State, e.Verdict)
	}
	if n := e.Snapshot.GetBytes(); n < 20<<20 {
		t.Fatalf("what the command left is not committed: %d bytes", n)
	}
	if e.Usage.GetUserCpuUs()+e.Usage.GetSystemCpuUs() == 0 {
		t.Errorf("usage %v", e.Usage)
	}
	if e := c.Sh(t, "rm big"); e.State != skerryv1.StateCompleted {
		t.Fatalf("making room: %v", e.Verdict)
	}
}

func TestWorkIsRefusedBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, "SKERRY_RUNNERD_STORE_MIN_FREE=1000000GiB")
	c := d.Admin()
	_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true"}))
	if p := problem.Of(err); p.GetReason() != problem.LimitExceeded || !strings.Contains(p.GetLimit(), "store.min_free") || !p.GetRetryable() {
		t.Fatalf("without room: %v", err)
	}
}

// A command fills the disk with what only lies in its workspace: it cannot be
// committed, and nothing else may run there. Its agent makes room by itself.
//
//skerry:test exempt=restarted: it fills the disk that has the file in which a new daemon tells the test that it is ready
func TestAFullDiskIsMendedByItsAgent(t *testing.T) {
	small, err := os.MkdirTemp("", "small-disk-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(small) })
	if err := unix.Mount("small", small, "tmpfs", 0, "size=100g,mode=755"); err != nil {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" && os.Geteuid() == 0 {
			t.Fatal(err)
		}
		t.Skip("no small disk without root: ", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(small, unix.MNT_DETACH) })
	t.Setenv("TMPDIR", small)
	d := devtest.New(t, "SKERRY_RUNNERD_STORE_MIN_FREE=1MiB")
	c := d.Admin()
	c.Sh(t, "echo kept > kept")
	ex := c.Start(t, "head -c 200M /dev/urandom > huge; echo written; until rm full 2>/dev/null; do sleep 0.05; done", nil)
	d.Eventually("the file is written", func() bool { return c.Log(t, ex.Id, "stdout") != "" })
	// The runner would stop a command that fills the disk gradually.
	d.Eventually("the disk has no free space", func() bool {
		var fs unix.Statfs_t
		return unix.Statfs(small, &fs) == nil && unix.Mount("", small, "", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", fs.Blocks-fs.Bfree)) == nil
	})
	d.Signal("full")
	d.Eventually("a commit that fails", func() bool {
		res, err := c.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: ex.Id}))
		return err == nil && strings.Contains(res.Msg.Execution.Problem, "the runner's disk is full")
	})
	// The coordinator's log is on the same disk: it may not lead for a moment, and
	// the runner then has nobody to be connected to.
	again := func(call func() error) (err error) {
		d.Eventually("a coordinator that leads", func() bool {
			err = call()
			r := problem.Of(err).GetReason()
			return r != problem.OutcomeUnknown && r != problem.NotLeader && r != problem.RunnerUnreachable
		})
		return err
	}
	err = again(func() error {
		_, err := c.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "rm huge"}))
		return err
	})
	if p := problem.Of(err); p.GetReason() != problem.WorkspaceNeedsRepair && p.GetReason() != problem.LimitExceeded {
		t.Fatalf("a command in a workspace that needs repair: %v", err)
	}
	if err := again(func() error {
		_, err := c.Files.DeleteFile(t.Context(), connect.NewRequest(&skerryv1.DeleteFileRequest{Path: "huge"}))
		return err
	}); err != nil && problem.Of(err).GetReason() != problem.NotFound {
		t.Fatalf("make room: %v", err)
	}
	// What was deleted is freed behind the answer, so that the first repair may still find no room.
	d.Eventually("a repair", func() bool {
		_, err = c.Workspaces.RepairWorkspace(t.Context(), connect.NewRequest(&skerryv1.RepairWorkspaceRequest{}))
		return err == nil
	})
	if e := c.Wait(t, ex.Id); !outlastedFullDisk(e) {
		t.Fatalf("the command that filled the disk: %s %v", e.State, e.Verdict)
	}
	if e := c.Sh(t, "cat kept; ls"); e.Stdout.Text != "kept\nkept\n" {
		t.Fatalf("afterwards: %q %q", e.Stdout.Text, e.Stderr.Text)
	}
}

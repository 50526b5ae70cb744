package recovery

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func wantLost(t testing.TB, c *devtest.Client, remedy string) {
	t.Helper()
	e, err := c.TryShell(t, "ls", nil)
	if problem.Of(err).GetReason() != problem.WorkspaceLost || !strings.Contains(problem.Of(err).GetRemedy(), remedy) {
		t.Fatalf("ls: %v, %v; want WORKSPACE_LOST with %q", e, err, remedy)
	}
}

func TestDamagedDataDirIsRestoredFromTheReplica(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, devtest.OnCommit, "one", "two")
	m := a.Mover("alice")
	first := m.On(t, "one", "echo first > log")
	id, want := first.Workspace, "first\n"
	a.RestartAfter("one", "cp -a one backup")
	for i, damage := range []string{"rm -r one", "rm -r one; cp -a backup one", "rm -r one/cas", "rm -r one/workspaces", "rm one/journal.db*"} {
		t.Log(damage)
		want += fmt.Sprintln(i)
		m.Sh(t, fmt.Sprintf("echo %d >> log", i))
		a.Replicated(m, id)
		a.RestartAfter("one", damage)
		if e := m.WantOutput(t, "cat log", nil, want); e.Workspace != id || e.Runner != "one" {
			t.Fatalf("ran in %s on %s", e.Workspace, e.Runner)
		}
	}
	// A wiped replica is copied again without a new commit, history included.
	a.Replicated(m, id)
	a.RestartAfter("two", "rm -r two")
	a.Replicated(m, id)
	a.Crash("one")
	a.MustReassign(id, "", false)
	m.WantOutput(t, "cat log", nil, want)
	m.RestoreSnapshot(t, first.Snapshot.Digest)
	m.WantOutput(t, "cat log", nil, "first\n")
}

func TestWorkspaceWithoutReplicaIsReportedLost(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, secret := a.Agent("alice")
	id := c.Sh(t, "touch old").Workspace
	a.RestartAfter("one", "cp -a one backup")
	c.Sh(t, "touch new")

	a.RestartAfter("one", "mv one unmounted")
	wantLost(t, c, "start it empty")
	inbox, err := rpc.NewInboxServiceClient(&http.Client{Transport: devtest.Bearer(secret)}, a.Ready.Endpoint).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
	if err != nil || !strings.Contains(inbox.Msg.String(), "workspace_lost") {
		t.Errorf("inbox: %v, %v", inbox, err)
	}
	a.RestartAfter("one", "rm -r one; mv unmounted one")
	c.WantOutput(t, "ls", nil, "new\nold\n")

	a.RestartAfter("one", "rm -r one; mv backup one")
	wantLost(t, c, "from snapshot 1")
	if _, err := a.Reassign(id, "", false); problem.Of(err).GetReason() != problem.ReplicaBehind {
		t.Fatalf("reassign without acceptLoss: %v", err)
	}
	a.MustReassign(id, "", true)
	c.WantOutput(t, "ls", nil, "old\n")

	a.RestartAfter("one", "rm -r one")
	a.MustReassign(id, "", true)
	c.WantOutput(t, "ls", nil, "")
}

func TestWorkspaceAndReplicaAreBothMissing(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, devtest.OnCommit, "one", "two")
	m := a.Mover("alice")
	id := m.On(t, "one", "touch f").Workspace
	a.Replicated(m, id)
	a.Crash("two")
	a.RestartAfter("one", "rm -r one")
	a.OnHost("mv two unmounted")
	a.Nodes["two"].Start()
	a.Eventually("the loss is reported", func() bool { return m.Find(t, id).State == "lost" })
	a.RestartAfter("two", "rm -r two; mv unmounted two")
	m.WantOutput(t, "ls", nil, "f\n")
}

func TestSecondDaemonIsRefusedAndKillsNothing(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, _ := a.Agent("alice")
	running := c.Start(t, "echo started; for i in $(seq 2400); do [ -e stop ] && exit; sleep 0.05; done; false", nil)
	queued := c.Start(t, "echo ran >> count", nil)
	a.Eventually("it runs", func() bool { return c.Log(t, running.Id, "") != "" })
	a.OnHost("cp -a one copy")
	for _, dir := range []string{"copy", "empty"} {
		ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit(t))
		second := exec.CommandContext(ctx, filepath.Join(devtest.BinDir, "runnerd"), "--config", a.Dir+"/one.yaml", "--data-dir", a.Dir+"/"+dir)
		out, err := second.CombinedOutput()
		cancel()
		if second.ProcessState.ExitCode() != 3 || !strings.Contains(string(out), fmt.Sprintf("process %d on host", a.Nodes["one"].Cmd.Process.Pid)) {
			t.Fatalf("second daemon on %s: %v\n%s", dir, err, out)
		}
	}
	// With the first daemon down the copy may start, but it neither kills nor repeats its work.
	original := a.Nodes["one"].Args
	a.Nodes["one"].Args = []string{"--config", a.Dir + "/one.yaml", "--data-dir", a.Dir + "/copy"}
	a.RestartAfter("one", "")
	devtest.WantState(t, c.Wait(t, queued.Id), "unknown", "lost")
	c.WantOutput(t, "ls", nil, "")
	a.Nodes["one"].Args = original
	a.RestartAfter("one", "touch one/workspaces/"+running.Workspace+"/tree/stop")
	// The two directories have diverged, and the recorded head is the copy's.
	wantLost(t, c, "--accept-loss")
	a.Eventually("the original's commands end", func() bool {
		_, err := os.Stat(a.Dir + "/one/executions/" + queued.Id + "/exit.json")
		return err == nil
	})
	a.MustReassign(running.Workspace, "", true)
	c.WantOutput(t, "ls stop", nil, "stop\n")
	devtest.WantState(t, c.Wait(t, running.Id), "completed", "exited")
}

func TestRevertedEnvironmentsNeedAcceptLoss(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	k := a.Keeper("ada")
	id := k.Sh(t, "touch f").Workspace
	a.RestartAfter("one", "cp -a one backup")
	made, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.Ended(made.Msg.Revision)
	for _, script := range []string{"rm -r one; mv backup one", ""} {
		a.RestartAfter("one", script)
		wantLost(t, k.Client, "environments")
		if _, err := a.Reassign(id, "", false); problem.Of(err).GetReason() != problem.ReplicaBehind {
			t.Fatalf("reassign without acceptLoss: %v", err)
		}
	}
	a.MustReassign(id, "", true)
	k.WantOutput(t, "ls", nil, "f\n")
}

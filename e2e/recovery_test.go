package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const onCommit = "replication: {policy: on_commit}\n"

// onHost runs a shell script in the directory that holds the data directories.
func (a *apart) onHost(script string) {
	a.t.Helper()
	cmd := exec.Command("bash", "-ec", suitetest.DataDirPrelude+script)
	cmd.Dir = a.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		a.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (a *apart) runnerNamed(name string) *skerryv1.Runner {
	a.t.Helper()
	list, err := a.ca.run.ListRunners(a.t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		a.t.Fatal(err)
	}
	for _, r := range list.Msg.Runners {
		if r.Name == name {
			return r
		}
	}
	return nil
}

func (a *apart) crash(name string) {
	a.t.Helper()
	a.nodes[name].kill()
	a.eventually(name+" is down", func() bool { return a.runnerNamed(name).GetState() == "down" })
}

// restartAfter kills a runner, runs a script and starts the runner again.
func (a *apart) restartAfter(name, script string) {
	a.t.Helper()
	a.crash(name)
	a.onHost(script)
	a.nodes[name].start()
	a.up(name)
}

func (a *apart) mustReassign(id, to string, acceptLoss bool) *skerryv1.ReassignWorkspaceResponse {
	a.t.Helper()
	res, err := a.reassign(id, to, acceptLoss)
	if err != nil {
		a.t.Fatalf("reassign to %q: %v", to, err)
	}
	return res
}

// tryShell runs a command, repeating the call while the workspace is being restored.
func (c *client) tryShell(t testing.TB, command string, o *skerryv1.RunOptions) (*skerryv1.Execution, error) {
	for try := 0; ; try++ {
		res, err := c.ex.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: command, Options: o}))
		if err == nil {
			return c.wait(t, res.Msg.Execution.Id), nil
		}
		if problem.Of(err).GetReason() != problem.WorkspaceMoving || try == 5 {
			return nil, err
		}
	}
}

func (c *client) wantOutput(t testing.TB, command string, o *skerryv1.RunOptions, want string) *skerryv1.Execution {
	t.Helper()
	e, err := c.tryShell(t, command, o)
	if err != nil || e.State != "completed" || e.Stdout.GetText() != want {
		t.Fatalf("%s: %v, %v; want output %q", command, e, err, want)
	}
	return e
}

func (c *client) wantLost(t testing.TB, remedy string) {
	t.Helper()
	e, err := c.tryShell(t, "ls", nil)
	if problem.Of(err).GetReason() != problem.WorkspaceLost || !strings.Contains(problem.Of(err).GetRemedy(), remedy) {
		t.Fatalf("ls: %v, %v; want WORKSPACE_LOST with %q", e, err, remedy)
	}
}

func TestDamagedDataDirIsRestoredFromTheReplica(t *testing.T) {
	t.Parallel()
	a := newApart(t, onCommit, "one", "two")
	m := a.mover("alice")
	first := m.on(t, "one", "echo first > log")
	id, want := first.Workspace, "first\n"
	a.restartAfter("one", "cp -a one backup")
	for i, damage := range []string{"rm -r one", "rm -r one; cp -a backup one", "rm -r one/cas", "rm -r one/workspaces", "rm one/journal.db*"} {
		t.Log(damage)
		want += fmt.Sprintln(i)
		m.sh(t, fmt.Sprintf("echo %d >> log", i))
		a.replicated(m, id)
		a.restartAfter("one", damage)
		if e := m.wantOutput(t, "cat log", nil, want); e.Workspace != id || e.Runner != "one" {
			t.Fatalf("ran in %s on %s", e.Workspace, e.Runner)
		}
	}
	// A wiped replica is copied again without a new commit, history included.
	a.replicated(m, id)
	a.restartAfter("two", "rm -r two")
	a.replicated(m, id)
	a.crash("one")
	a.mustReassign(id, "", false)
	m.wantOutput(t, "cat log", nil, want)
	m.restoreSnapshot(t, first.Snapshot.Digest)
	m.wantOutput(t, "cat log", nil, "first\n")
}

func TestWorkspaceWithoutReplicaIsReportedLost(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	c, secret := a.agent("alice")
	id := c.sh(t, "touch old").Workspace
	a.restartAfter("one", "cp -a one backup")
	c.sh(t, "touch new")

	a.restartAfter("one", "mv one unmounted")
	c.wantLost(t, "start it empty")
	inbox, err := rpc.NewInboxServiceClient(&http.Client{Transport: bearer(secret)}, a.ready.Endpoint).ReadInbox(t.Context(), connect.NewRequest(&skerryv1.ReadInboxRequest{}))
	if err != nil || !strings.Contains(inbox.Msg.String(), "workspace_lost") {
		t.Errorf("inbox: %v, %v", inbox, err)
	}
	a.restartAfter("one", "rm -r one; mv unmounted one")
	c.wantOutput(t, "ls", nil, "new\nold\n")

	a.restartAfter("one", "rm -r one; mv backup one")
	c.wantLost(t, "from snapshot 1")
	if _, err := a.reassign(id, "", false); problem.Of(err).GetReason() != problem.ReplicaBehind {
		t.Fatalf("reassign without acceptLoss: %v", err)
	}
	a.mustReassign(id, "", true)
	c.wantOutput(t, "ls", nil, "old\n")

	a.restartAfter("one", "rm -r one")
	a.mustReassign(id, "", true)
	c.wantOutput(t, "ls", nil, "")
}

func TestWorkspaceAndReplicaAreBothMissing(t *testing.T) {
	t.Parallel()
	a := newApart(t, onCommit, "one", "two")
	m := a.mover("alice")
	id := m.on(t, "one", "touch f").Workspace
	a.replicated(m, id)
	a.crash("two")
	a.restartAfter("one", "rm -r one")
	a.onHost("mv two unmounted")
	a.nodes["two"].start()
	a.eventually("the loss is reported", func() bool { return m.find(t, id).State == "lost" })
	a.restartAfter("two", "rm -r two; mv unmounted two")
	m.wantOutput(t, "ls", nil, "f\n")
}

func TestSecondDaemonIsRefusedAndKillsNothing(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	c, _ := a.agent("alice")
	running := c.start(t, "echo started; for i in $(seq 2400); do [ -e stop ] && exit; sleep 0.05; done; false", nil)
	queued := c.start(t, "echo ran >> count", nil)
	a.eventually("it runs", func() bool { return c.log(t, running.Id, "") != "" })
	a.onHost("cp -a one copy")
	for _, dir := range []string{"copy", "empty"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		second := exec.CommandContext(ctx, filepath.Join(binDir, "runnerd"), "--config", a.dir+"/one.yaml", "--data-dir", a.dir+"/"+dir)
		out, err := second.CombinedOutput()
		cancel()
		if second.ProcessState.ExitCode() != 3 || !strings.Contains(string(out), fmt.Sprintf("process %d on host", a.nodes["one"].cmd.Process.Pid)) {
			t.Fatalf("second daemon on %s: %v\n%s", dir, err, out)
		}
	}
	// With the first daemon down the copy may start, but it neither kills nor repeats its work.
	original := a.nodes["one"].args
	a.nodes["one"].args = []string{"--config", a.dir + "/one.yaml", "--data-dir", a.dir + "/copy"}
	a.restartAfter("one", "")
	wantState(t, c.wait(t, queued.Id), "unknown", "lost")
	c.wantOutput(t, "ls", nil, "")
	a.nodes["one"].args = original
	a.restartAfter("one", "touch one/workspaces/"+running.Workspace+"/tree/stop")
	// The two directories have diverged, and the recorded head is the copy's.
	c.wantLost(t, "--accept-loss")
	a.eventually("the original's commands end", func() bool {
		_, err := os.Stat(a.dir + "/one/executions/" + queued.Id + "/exit.json")
		return err == nil
	})
	a.mustReassign(running.Workspace, "", true)
	c.wantOutput(t, "ls stop", nil, "stop\n")
	wantState(t, c.wait(t, running.Id), "completed", "exited")
}

func TestRevertedEnvironmentsNeedAcceptLoss(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	k := a.keeper("ada")
	id := k.sh(t, "touch f").Workspace
	a.restartAfter("one", "cp -a one backup")
	made, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.ended(made.Msg.Revision)
	for _, script := range []string{"rm -r one; mv backup one", ""} {
		a.restartAfter("one", script)
		k.wantLost(t, "environments")
		if _, err := a.reassign(id, "", false); problem.Of(err).GetReason() != problem.ReplicaBehind {
			t.Fatalf("reassign without acceptLoss: %v", err)
		}
	}
	a.mustReassign(id, "", true)
	k.wantOutput(t, "ls", nil, "f\n")
}

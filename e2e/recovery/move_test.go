package recovery

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// I6, F47: a runner that is partitioned away goes on with what it runs; its
// workspace moves; when it returns nothing of it moves the workspace, and nothing is lost.
func TestI6PartitionedRunnerCannotCommitAfterTheMove(t *testing.T) {
	t.Parallel() // it waits, mostly
	a := devtest.NewApart(t, "replication: {policy: on_commit}\n", "node1", "node2", "node3")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", "mkdir d; echo base > d/f; echo base > both"), "completed", "exited")
	id := m.Workspace(t, "node1")
	w := a.Replicated(m, id)
	if w.Replication.Runner == "node1" || w.Replication.Runner == "" {
		t.Fatalf("replica is on %q", w.Replication.Runner)
	}
	// Two executions: one ends while nobody sees the runner, one begins then.
	first := m.Start(t, "echo partitioned > both; echo new > only-there; echo up; until [ -e go ]; do sleep 0.05; done; echo end >> only-there", &skerryv1.RunOptions{Runner: "node1"})
	second := m.Start(t, "echo started > second; sleep 300", &skerryv1.RunOptions{Runner: "node1"})
	a.Eventually("the first runs", func() bool { return m.Log(t, first.Id, "") == "up\n" })
	node1 := a.Nodes["node1"].Cmd.Process
	waittest.Freeze(t, node1.Pid)
	defer func() { _ = node1.Signal(syscall.SIGCONT) }()
	a.Eventually("node1 is down", func() bool {
		list, err := a.CA.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && list.Msg.Runners[0].Name == "node1" && list.Msg.Runners[0].State == "down"
	})
	a.OnHost("touch node1/workspaces/" + id + "/tree/go")
	a.Eventually("the first has ended", func() bool {
		_, err := os.Stat(filepath.Join(a.Dir, "node1", "executions", first.Id, "exit.json"))
		return err == nil
	})
	moved, err := a.Reassign(id, "", false)
	if err != nil {
		t.Fatal(err)
	}
	if moved.Workspace.Epoch != 2 || moved.Workspace.Runner != w.Replication.Runner || moved.Branch.State != "away" {
		t.Fatalf("moved %v", moved)
	}
	a.Eventually("the workspace is restored", func() bool { return m.Find(t, id).State == "ready" })
	e := m.Sh(t, "cat d/f both; echo moved > both; test ! -e only-there")
	devtest.WantState(t, e, "completed", "exited")
	if e.Runner != w.Replication.Runner || e.Stdout.Text != "base\nbase\n" || e.Snapshot.GetSeq() != w.Head.Seq+2 {
		t.Fatalf("after the move: on %s %q %v, head was %v", e.Runner, e.Stdout.Text, e.Snapshot, w.Head)
	}
	if err := node1.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	a.Up("node1")
	got := m.Wait(t, second.Id)
	if got.State != "cancelled" || !strings.Contains(got.GetVerdict().GetDetail(), "fenced") {
		t.Errorf("second: %v", got)
	}
	last := m.Wait(t, first.Id)
	devtest.WantState(t, last, "completed", "exited")
	// The fence cancels the second in the queue, possibly before the first has
	// committed, or after it has started. The branch ends with the later snapshot.
	if got.GetSnapshot().GetSeq() > last.GetSnapshot().GetSeq() {
		last = got
	}
	listed := map[string]bool{}
	list, err := m.Executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range list.Msg.Executions {
		listed[x.Id] = true
	}
	if !listed[first.Id] || !listed[e.Id] {
		t.Errorf("listed are %v", listed)
	}
	var branch *skerryv1.Branch
	a.Eventually("the branch is kept", func() bool {
		res, err := m.Workspaces.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{}))
		if err != nil || len(res.Msg.Branches) != 1 {
			return false
		}
		branch = res.Msg.Branches[0]
		return branch.State == "kept" && branch.GetHead().GetSeq() >= w.Head.Seq+1 && branch.GetHead().GetDigest() == last.GetSnapshot().GetDigest()
	})
	at := &skerryv1.WorkspaceSelector{Branch: branch.Id}
	if text := m.Cat(t, at, "only-there") + m.Cat(t, at, "both"); text != "new\nend\npartitioned\n" {
		t.Errorf("branch has %q", text)
	}
	if text := m.Cat(t, &skerryv1.WorkspaceSelector{Id: id}, "both"); text != "moved\n" {
		t.Errorf("the workspace has %q", text)
	}
	now := m.Find(t, id)
	if now.Epoch != 2 || now.Runner != w.Replication.Runner || now.Head.Seq != e.Snapshot.Seq {
		t.Errorf("workspace %v", now)
	}
	// A branch takes no writes, and gives its files by a transfer.
	_, err = m.Files.WriteFile(t.Context(), connect.NewRequest(&skerryv1.WriteFileRequest{Workspace: at, Path: "x", Content: &skerryv1.WriteFileRequest_Text{Text: "x"}}))
	if problem.Of(err).GetReason() != problem.Fenced {
		t.Errorf("write to a branch: %v", err)
	}
	_, err = m.Files.DeleteFile(t.Context(), connect.NewRequest(&skerryv1.DeleteFileRequest{Workspace: at, Path: "both"}))
	if problem.Of(err).GetReason() != problem.Fenced {
		t.Errorf("delete from a branch: %v", err)
	}
	tr := m.Transfer(t, &skerryv1.StartTransferRequest{Source: id, SourceBranch: branch.Id, Target: id}, "only-there:back")
	if end, _ := m.Ended(t, tr.Id); end.State != "completed" {
		t.Errorf("transfer from the branch: %v", end)
	}
	if text := m.Cat(t, &skerryv1.WorkspaceSelector{Id: id}, "back"); text != "new\nend\n" {
		t.Errorf("back has %q", text)
	}
	// Over a restart of the old runner too; and after the workspace has returned to it.
	a.Nodes["node1"].Kill()
	a.Nodes["node1"].Start()
	a.Up("node1")
	a.Eventually("the branch is read", func() bool {
		res, err := m.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: at, Path: "both"}))
		return err == nil && res.Msg.Text == "partitioned\n"
	})
	a.MustReassign(id, "node1", false)
	m.WantOutput(t, "cat both; test ! -e only-there", nil, "moved\n")
	if text := m.Cat(t, at, "both"); text != "partitioned\n" {
		t.Errorf("after the return the branch has %q", text)
	}
}

func TestReassignSaysWhatWouldBeMissing(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "node1", "node2")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", "echo 1 > f"), "completed", "exited")
	id := m.Workspace(t, "node1")
	_, err := m.Workspaces.SetReplication(t.Context(), connect.NewRequest(&skerryv1.SetReplicationRequest{Workspace: id, Policy: "interval", IntervalS: 3600}))
	if err != nil {
		t.Fatal(err)
	}
	w := a.Replicated(m, id)
	devtest.WantState(t, m.On(t, "node1", "echo 2 > f"), "completed", "exited")
	a.Eventually("the coordinator knows", func() bool {
		res, err := m.Tr.ListTransferWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListTransferWorkspacesRequest{}))
		return err == nil && res.Msg.Workspaces[0].Seq == w.Head.Seq+1
	})
	a.Nodes["node1"].Kill()
	a.Eventually("node1 is down", func() bool {
		list, err := a.CA.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && list.Msg.Runners[0].State == "down"
	})
	if _, err := m.Workspaces.ReassignWorkspace(t.Context(), connect.NewRequest(&skerryv1.ReassignWorkspaceRequest{Workspace: id})); problem.Of(err).GetReason() != problem.PermissionDenied {
		t.Errorf("an agent moves workspaces: %v", err)
	}
	if _, err := a.Reassign(id, "", false); problem.Of(err).GetReason() != problem.ReplicaBehind || !strings.Contains(err.Error(), "commits 2 to 2") {
		t.Errorf("a lossy move: %v", err)
	}
	if _, err := a.Reassign(id, "", true); err != nil {
		t.Fatal(err)
	}
	a.Eventually("the workspace is restored", func() bool { return m.Find(t, id).State == "ready" })
	if text := m.Cat(t, &skerryv1.WorkspaceSelector{Id: id}, "f"); text != "1\n" {
		t.Errorf("f is %q", text)
	}
	a.Nodes["node1"].Start()
	a.Up("node1")
	var branch string
	a.Eventually("the branch is kept", func() bool {
		res, err := m.Workspaces.ListBranches(t.Context(), connect.NewRequest(&skerryv1.ListBranchesRequest{Workspace: id}))
		if err == nil && len(res.Msg.Branches) == 1 && res.Msg.Branches[0].State == "kept" {
			branch = res.Msg.Branches[0].Id
		}
		return branch != ""
	})
	if text := m.Cat(t, &skerryv1.WorkspaceSelector{Branch: branch}, "f"); text != "2\n" {
		t.Errorf("the branch has %q", text)
	}
}

// A move while the old runner is there takes its last commits along.
func TestReassignOfALiveRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "node1", "node2")
	m := a.Mover("alice")
	devtest.WantState(t, m.On(t, "node1", "echo 1 > f; mkdir -p a/b; ln -s f l; head -c 3000000 /dev/urandom > big; sha256sum big > sum"), "completed", "exited")
	id := m.Workspace(t, "node1")
	running := m.Start(t, "sleep 300", &skerryv1.RunOptions{Runner: "node1"})
	a.Eventually("it runs", func() bool { return m.Get(t, running.Id).State == "running" })
	var err error
	a.Eventually("the move", func() bool { // the head is told a moment after the end
		_, err = a.Reassign(id, "node2", false)
		return err == nil
	})
	if got := m.Wait(t, running.Id); got.State != "cancelled" || !strings.Contains(got.GetVerdict().GetDetail(), "fenced") {
		t.Errorf("running: %v", got)
	}
	a.Eventually("the workspace is restored", func() bool { return m.Find(t, id).State == "ready" })
	e := m.Sh(t, "cat f l && sha256sum --quiet -c sum && ls -d a/b")
	devtest.WantState(t, e, "completed", "exited")
	if e.Runner != "node2" || e.Stdout.Text != "1\n1\na/b\n" {
		t.Errorf("on %s: %q", e.Runner, e.Stdout.Text)
	}
}

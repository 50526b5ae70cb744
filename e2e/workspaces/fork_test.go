package workspaces

import (
	"os"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestForkCopiesFilesAndEnvironments(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, devtest.OnCommit, "one", "two")
	ada, token := a.Agent("ada")
	k := &devtest.Keeper{Client: ada, T: t, Env: rpc.NewEnvironmentServiceClient(a.Connection(token))}
	made, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python", Runner: "one"}))
	if err != nil {
		t.Fatal(err)
	}
	empty, _ := a.Fork(token, &skerryv1.ForkAgentRequest{Name: "empty"})
	empty.WantOutput(t, "ls", &skerryv1.RunOptions{}, "")
	env := made.Msg.Environment.Id
	k.Wheel(env, "one", "alpha", "1.0")
	first := ada.Sh(t, "echo 1 > f").Snapshot.Digest
	ada.Sh(t, "echo 2 > f")

	for field, req := range map[string]*skerryv1.ForkAgentRequest{
		"name": {Name: "empty"}, "snapshot": {Name: "near", Snapshot: "0123456789"}, "runner": {Name: "near", Runner: "three"},
	} {
		if _, err := rpc.NewForkServiceClient(a.Connection(token)).ForkAgent(t.Context(), connect.NewRequest(req)); problem.Of(err).GetField() != field {
			t.Errorf("bad %s: %v", field, err)
		}
	}
	check := func(c *devtest.Client, runner, want string) string {
		t.Helper()
		e := c.WantOutput(t, "cat f; echo 3 > f; python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: env}, want)
		if c.PlacedOn(t, e) != runner || e.State != skerryv1.StateCompleted {
			t.Fatalf("want success on %s: %v", runner, e)
		}
		return e.Workspace
	}
	near, _ := a.Fork(token, &skerryv1.ForkAgentRequest{Name: "near"})
	far, farToken := a.Fork(token, &skerryv1.ForkAgentRequest{Name: "far", Snapshot: first, Runner: "two"})
	a.RestartAfter("two", "true")
	check(far, "two", "1\n")
	a.MustReassign(check(near, "one", "2\n"), "two", false)
	check(near, "two", "3\n")
	grandchild, _ := a.Fork(farToken, &skerryv1.ForkAgentRequest{Name: "grandchild", Runner: "one"})
	check(grandchild, "one", "3\n")
	check(ada, "one", "2\n")
	if _, err := near.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "f", Snapshot: first})); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("a child reads its parent's history: %v", err)
	}
}

func TestI2ForkReturnsBeforeItsCopyAndSurvivesACrash(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	a.KeepSuspendedRunners()
	ada, token := a.Agent("ada")
	(&devtest.Mover{Client: ada}).On(t, "one", "head -c 33M /dev/urandom > model; sha256sum model > sum")
	waittest.Freeze(t, a.Nodes["two"].Cmd.Process.Pid)
	res, err := rpc.NewForkServiceClient(a.Connection(token)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "two"}))
	if err != nil || res.Msg.Workspace.State != skerryv1.WorkspaceRestoring {
		t.Fatal(res, err)
	}
	ada.Sh(t, "echo later > model")
	a.RestartAfter("two", "true")
	child := a.Client(res.Msg.Secret)
	if e, err := child.TryShell(t, "sha256sum -c sum", nil); err != nil || e.State != skerryv1.StateCompleted {
		t.Fatal(e, err)
	}
}

func TestScratchInThePersistentHomeIsNotStored(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	ann, token := d.Agent("ann")
	home := &skerryv1.RunOptions{PersistentHome: new(true)}
	e := ann.WantOutput(t, "mkdir -p ~/scratch; ln -s ~/scratch scratch; echo best | tee scratch/a > scratch/b", home, "")
	if e.Snapshot.Files != 0 {
		t.Errorf("scratch files were stored: %v", e.Snapshot)
	}
	ann.WantOutput(t, "cp scratch/a best; cat scratch/b", home, "best\n")
	child, _ := d.Fork(token, &skerryv1.ForkAgentRequest{Name: "scratchless" + d.Suffix})
	child.WantOutput(t, "cat best; mkdir -p ~/scratch; ls scratch/", home, "best\n")
}

func TestForkResumesAfterAFailedCopy(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada, token := a.Agent("ada")
	(&devtest.Mover{Client: ada}).On(t, "one", "echo 1 > f")
	obstacle := filepath.Join(a.Dir, "two", "workspaces")
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	devtest.WriteFile(t, obstacle, "")
	res, err := rpc.NewForkServiceClient(a.Connection(token)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "two"}))
	if err != nil || res.Msg.Workspace.State != skerryv1.WorkspaceRestoring {
		t.Fatal(res, err)
	}
	a.RestartAfter("two", "rm two/workspaces")
	a.Eventually("the child has the file", func() bool {
		file, err := a.Client(res.Msg.Secret).Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "f"}))
		return err == nil && file.Msg.Text == "1\n"
	})
}

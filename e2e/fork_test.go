package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func (d *dev) connection(token string) (connect.HTTPClient, string) {
	return &http.Client{Transport: bearer(token)}, d.ready.Endpoint
}

// fork returns the child and its token once its workspace is ready.
func (d *dev) fork(token string, req *skerryv1.ForkAgentRequest) (*client, string) {
	d.t.Helper()
	res, err := rpc.NewForkServiceClient(d.connection(token)).ForkAgent(d.t.Context(), connect.NewRequest(req))
	if err != nil {
		d.t.Fatal(err)
	}
	child := &mover{client: d.client(res.Msg.Secret)}
	d.eventually("the fork is ready "+res.Msg.Workspace.Detail, func() bool { return child.find(d.t, res.Msg.Workspace.Id).State == skerryv1.WorkspaceReady })
	return child.client, res.Msg.Secret
}

func TestForkCopiesFilesAndEnvironments(t *testing.T) {
	t.Parallel()
	a := newApart(t, onCommit, "one", "two")
	ada, token := a.agent("ada")
	k := &keeper{ada, t, rpc.NewEnvironmentServiceClient(a.connection(token))}
	made, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python", Runner: "one"}))
	if err != nil {
		t.Fatal(err)
	}
	empty, _ := a.fork(token, &skerryv1.ForkAgentRequest{Name: "empty"})
	empty.wantOutput(t, "ls", &skerryv1.RunOptions{}, "")
	env := made.Msg.Environment.Id
	k.wheel(env, "one", "alpha", "1.0")
	first := ada.sh(t, "echo 1 > f").Snapshot.Digest
	ada.sh(t, "echo 2 > f")

	for field, req := range map[string]*skerryv1.ForkAgentRequest{
		"name": {Name: "empty"}, "snapshot": {Name: "near", Snapshot: "0123456789"}, "runner": {Name: "near", Runner: "three"},
	} {
		if _, err := rpc.NewForkServiceClient(a.connection(token)).ForkAgent(t.Context(), connect.NewRequest(req)); problem.Of(err).GetField() != field {
			t.Errorf("bad %s: %v", field, err)
		}
	}
	check := func(c *client, runner, want string) string {
		t.Helper()
		e := c.wantOutput(t, "cat f; echo 3 > f; python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: env}, want)
		if e.Runner != runner || e.State != skerryv1.StateCompleted {
			t.Fatalf("want success on %s: %v", runner, e)
		}
		return e.Workspace
	}
	near, _ := a.fork(token, &skerryv1.ForkAgentRequest{Name: "near"})
	far, farToken := a.fork(token, &skerryv1.ForkAgentRequest{Name: "far", Snapshot: first, Runner: "two"})
	a.restartAfter("two", "true")
	check(far, "two", "1\n")
	a.mustReassign(check(near, "one", "2\n"), "two", false)
	check(near, "two", "3\n")
	grandchild, _ := a.fork(farToken, &skerryv1.ForkAgentRequest{Name: "grandchild", Runner: "one"})
	check(grandchild, "one", "3\n")
	check(ada, "one", "2\n")
	if _, err := near.files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "f", Snapshot: first})); problem.Of(err).GetReason() != problem.NotFound {
		t.Errorf("a child reads its parent's history: %v", err)
	}
}

func TestI2ForkReturnsBeforeItsCopyAndSurvivesACrash(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	ada, token := a.agent("ada")
	(&mover{client: ada}).on(t, "one", "head -c 33M /dev/urandom > model; sha256sum model > sum")
	if err := a.nodes["two"].cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	res, err := rpc.NewForkServiceClient(a.connection(token)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "two"}))
	if err != nil || res.Msg.Workspace.State != skerryv1.WorkspaceRestoring {
		t.Fatal(res, err)
	}
	ada.sh(t, "echo later > model")
	a.restartAfter("two", "true")
	child := a.client(res.Msg.Secret)
	if e, err := child.tryShell(t, "sha256sum -c sum", nil); err != nil || e.State != skerryv1.StateCompleted {
		t.Fatal(e, err)
	}
}

func TestScratchInThePersistentHomeIsNotStored(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	ann, token := d.agent("ann")
	home := &skerryv1.RunOptions{PersistentHome: new(true)}
	e := ann.wantOutput(t, "mkdir -p ~/scratch; ln -s ~/scratch scratch; echo best | tee scratch/a > scratch/b", home, "")
	if e.Snapshot.Files != 0 {
		t.Errorf("scratch files were stored: %v", e.Snapshot)
	}
	ann.wantOutput(t, "cp scratch/a best; cat scratch/b", home, "best\n")
	child, _ := d.fork(token, &skerryv1.ForkAgentRequest{Name: "scratchless" + d.suffix})
	child.wantOutput(t, "cat best; mkdir -p ~/scratch; ls scratch/", home, "best\n")
}

func TestForkResumesAfterAFailedCopy(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	ada, token := a.agent("ada")
	(&mover{client: ada}).on(t, "one", "echo 1 > f")
	obstacle := filepath.Join(a.dir, "two", "workspaces")
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	writeFile(t, obstacle, "")
	res, err := rpc.NewForkServiceClient(a.connection(token)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child", Runner: "two"}))
	if err != nil || res.Msg.Workspace.State != skerryv1.WorkspaceRestoring {
		t.Fatal(res, err)
	}
	a.restartAfter("two", "rm two/workspaces")
	a.eventually("the child has the file", func() bool {
		file, err := a.client(res.Msg.Secret).files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "f"}))
		return err == nil && file.Msg.Text == "1\n"
	})
}

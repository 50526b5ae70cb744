package recovery

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestHistoryAndEnvironmentsFollowTheWorkspace(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, devtest.OnCommit, "one", "two")
	k := a.Keeper("ada")
	m := &devtest.Mover{Client: k.Client}
	first := m.On(t, "one", "echo 1 > f")
	id := first.Workspace
	made, err := k.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.Ended(made.Msg.Revision)
	env := made.Msg.Environment.Id
	older := k.Wheel(env, "one", "alpha", "1.0")
	shipped, err := k.Env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: env, Runner: "two"}))
	if err != nil {
		t.Fatal(err)
	}
	k.Ended(shipped.Msg.Revision)
	k.WantOutput(t, "python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: shipped.Msg.Environment.Id}, "")
	m.Sh(t, "echo 2 > f")
	check := func(env, runner, want string) {
		t.Helper()
		e := k.WantOutput(t, "cat f; python -c 'import alpha; print(alpha.VALUE)'", &skerryv1.RunOptions{EnvironmentId: env}, want)
		if e.Runner != runner || e.Workspace != id {
			t.Fatalf("ran in %s on %s, want %s on %s", e.Workspace, e.Runner, id, runner)
		}
	}

	left := a.MustReassign(id, "two", false).Branch
	check(env, "two", "2\n1.0\n")
	k.RestoreSnapshot(t, strings.TrimPrefix(first.Snapshot.Digest, "sha256:")[:12])
	k.Wheel(env, "two", "alpha", "2.0")

	a.MustReassign(id, "one", false)
	check(env, "one", "1\n2.0\n")
	check(shipped.Msg.Environment.Id, "one", "1\n1.0\n")
	if text := m.Cat(t, &skerryv1.WorkspaceSelector{Branch: left.Id}, "f"); text != "2\n" {
		t.Errorf("the branch has %q", text)
	}

	// A change of an environment alone is replicated too.
	a.Replicated(m, id)
	if _, err := k.Env.RollbackEnvironment(t.Context(), connect.NewRequest(&skerryv1.RollbackEnvironmentRequest{EnvironmentId: env, RevisionId: older.Id})); err != nil {
		t.Fatal(err)
	}
	a.Eventually("the rollback is replicated", func() bool {
		w := m.Find(t, id)
		return w.EnvironmentsDigest == w.Replication.EnvironmentsDigest
	})
	a.RestartAfter("one", "rm -r one")
	check(env, "one", "1\n1.0\n")
	_, err = k.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: &skerryv1.WorkspaceSelector{Branch: left.Id}, Path: "f"}))
	if problem.Of(err).GetReason() != problem.WorkspaceLost {
		t.Errorf("branch on the wiped runner: %v", err)
	}
}

//skerry:test quick
func TestMoveKeepsEveryAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	m := a.Mover("alice")
	id := m.On(t, "one", "true").Workspace
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	acknowledged := make(chan string, 5000)
	go func() {
		defer close(acknowledged)
		for i := 0; i < cap(acknowledged) && writing.Err() == nil; i++ {
			req := &skerryv1.WriteFileRequest{Path: fmt.Sprint(i), Content: &skerryv1.WriteFileRequest_Text{Text: fmt.Sprint(i)}}
			if _, err := m.Files.WriteFile(t.Context(), connect.NewRequest(req)); err == nil {
				acknowledged <- req.Path
			}
		}
	}()
	for _, to := range []string{"two", "one", "two"} {
		before := len(acknowledged)
		a.Eventually("a write", func() bool { return len(acknowledged) > before })
		a.MustReassign(id, to, false)
	}
	stop()
	for name := range acknowledged {
		if text := m.Read(t, name); text != name {
			t.Errorf("%s has %q", name, text)
		}
	}
	// A workspace whose history has files is never replaced.
	m.On(t, "one", "touch precious")
	m.On(t, "one", "rm precious")
	if _, err := a.Reassign(id, "one", true); problem.Of(err).GetReason() != problem.AlreadyExists {
		t.Errorf("move onto a used workspace: %v", err)
	}
	devtest.WantState(t, m.On(t, "one", "true"), "completed", "exited")
}

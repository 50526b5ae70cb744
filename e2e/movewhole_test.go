package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (c *client) restoreSnapshot(t testing.TB, snapshot string) {
	t.Helper()
	if _, err := c.ws.RestoreWorkspace(t.Context(), connect.NewRequest(&skerryv1.RestoreWorkspaceRequest{Snapshot: snapshot})); err != nil {
		t.Fatalf("restore %s: %v", snapshot, err)
	}
}

func TestHistoryAndEnvironmentsFollowTheWorkspace(t *testing.T) {
	t.Parallel()
	a := newApart(t, onCommit, "one", "two")
	k := a.keeper("ada")
	m := &mover{client: k.client}
	first := m.on(t, "one", "echo 1 > f")
	id := first.Workspace
	made, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.ended(made.Msg.Revision)
	env := made.Msg.Environment.Id
	older := k.wheel(env, "one", "alpha", "1.0")
	shipped, err := k.env.ShipEnvironment(t.Context(), connect.NewRequest(&skerryv1.ShipEnvironmentRequest{EnvironmentId: env, Runner: "two"}))
	if err != nil {
		t.Fatal(err)
	}
	k.ended(shipped.Msg.Revision)
	k.wantOutput(t, "python -c 'import alpha'", &skerryv1.RunOptions{EnvironmentId: shipped.Msg.Environment.Id}, "")
	m.sh(t, "echo 2 > f")
	check := func(env, runner, want string) {
		t.Helper()
		e := k.wantOutput(t, "cat f; python -c 'import alpha; print(alpha.VALUE)'", &skerryv1.RunOptions{EnvironmentId: env}, want)
		if e.Runner != runner || e.Workspace != id {
			t.Fatalf("ran in %s on %s, want %s on %s", e.Workspace, e.Runner, id, runner)
		}
	}

	left := a.mustReassign(id, "two", false).Branch
	check(env, "two", "2\n1.0\n")
	k.restoreSnapshot(t, strings.TrimPrefix(first.Snapshot.Digest, "sha256:")[:12])
	k.wheel(env, "two", "alpha", "2.0")

	a.mustReassign(id, "one", false)
	check(env, "one", "1\n2.0\n")
	check(shipped.Msg.Environment.Id, "one", "1\n1.0\n")
	if text := m.cat(t, &skerryv1.WorkspaceSelector{Branch: left.Id}, "f"); text != "2\n" {
		t.Errorf("the branch has %q", text)
	}

	// A change of an environment alone is replicated too.
	a.replicated(m, id)
	if _, err := k.env.RollbackEnvironment(t.Context(), connect.NewRequest(&skerryv1.RollbackEnvironmentRequest{EnvironmentId: env, RevisionId: older.Id})); err != nil {
		t.Fatal(err)
	}
	a.eventually("the rollback is replicated", func() bool {
		w := m.find(t, id)
		return w.EnvironmentsDigest == w.Replication.EnvironmentsDigest
	})
	a.restartAfter("one", "rm -r one")
	check(env, "one", "1\n1.0\n")
	_, err = k.files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Workspace: &skerryv1.WorkspaceSelector{Branch: left.Id}, Path: "f"}))
	if problem.Of(err).GetReason() != problem.WorkspaceLost {
		t.Errorf("branch on the wiped runner: %v", err)
	}
}

func TestMoveKeepsEveryAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	m := a.mover("alice")
	id := m.on(t, "one", "true").Workspace
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	acknowledged := make(chan string, 5000)
	go func() {
		defer close(acknowledged)
		for i := 0; i < cap(acknowledged) && writing.Err() == nil; i++ {
			req := &skerryv1.WriteFileRequest{Path: fmt.Sprint(i), Content: &skerryv1.WriteFileRequest_Text{Text: fmt.Sprint(i)}}
			if _, err := m.files.WriteFile(t.Context(), connect.NewRequest(req)); err == nil {
				acknowledged <- req.Path
			}
		}
	}()
	for _, to := range []string{"two", "one", "two"} {
		before := len(acknowledged)
		a.eventually("a write", func() bool { return len(acknowledged) > before })
		a.mustReassign(id, to, false)
	}
	stop()
	for name := range acknowledged {
		if text := m.read(t, name); text != name {
			t.Errorf("%s has %q", name, text)
		}
	}
	// A workspace whose history has files is never replaced.
	m.on(t, "one", "touch precious")
	m.on(t, "one", "rm precious")
	if _, err := a.reassign(id, "one", true); problem.Of(err).GetReason() != problem.AlreadyExists {
		t.Errorf("move onto a used workspace: %v", err)
	}
	wantState(t, m.on(t, "one", "true"), "completed", "exited")
}

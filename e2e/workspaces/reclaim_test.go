package workspaces

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test exempt=away: it crashes the runners by name, and measures their directories
func TestDeletedWorkspaceFreesEveryRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, devtest.OnCommit, "one", "two") // no scheduled collection falls into the test
	k, bob := a.Keeper("ada"), a.Mover("bob")
	m := &devtest.Mover{Client: k.Client}
	first := m.On(t, "one", devtest.MakePayload+"; echo logged")
	id := first.Workspace
	k.MakeEnvironment(t)
	devtest.WantState(t, m.Wait(t, m.Start(t, "echo x > ~/kept", &skerryv1.RunOptions{PersistentHome: new(true)}).Id), "completed", "exited")
	a.Replicated(bob, bob.On(t, "one", "echo mine > f").Workspace) // a pull in flight would delay the collection
	a.Replicated(m, id)
	a.Crash("two")

	plan := devtest.OperateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--dry-run").Deletion
	var kinds []string
	for _, item := range plan.Items {
		kinds = append(kinds, item.Runner+" "+item.Kind)
	}
	if want := []string{"one directory", "one environments", "one home", "one logs", "one snapshot", "two replica"}; !slices.Equal(kinds, want) || plan.Bytes < 3*devtest.Payload {
		t.Errorf("dry run: %v", plan)
	}
	a.Refuses("--yes", "workspace", "delete", id)
	if pending := a.Deletions(); len(pending) > 0 {
		t.Fatalf("pending without a confirmation: %v", pending)
	}

	d := devtest.OperateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--yes").Deletion
	if _, err := m.Files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "big"})); problem.Of(err).GetReason() != problem.DeletionPending {
		t.Errorf("read during the undo period: %v", err)
	}
	devtest.OperateJSON[skerryv1.UndoDeletionResponse](a, "deletion", "undo", d.Id)
	devtest.WantState(t, m.Sh(t, "test -s big"), "completed", "exited")

	a.Crash("one")
	listed := devtest.OperateJSON[skerryv1.ListWorkspacesResponse](a, "workspace", "list", "--all").Workspaces[0]
	if listed.State != "unreachable" || listed.GetUsage().GetBytes() != devtest.Payload {
		t.Errorf("listed %v", listed)
	}
	d = devtest.OperateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--yes", "--undo-period", "0").Deletion
	a.Eventually("it waits for both", func() bool { return slices.Equal(a.Deletions()[0].WaitingFor, []string{"one", "two"}) })
	a.Refuses("NOT_FOUND", "deletion", "undo", d.Id)
	if a.Stored("one") < 2*devtest.Payload || a.Stored("two") < devtest.Payload {
		t.Fatalf("the runners have %d and %d bytes", a.Stored("one"), a.Stored("two"))
	}
	a.Nodes["one"].Start()
	a.Nodes["two"].Start()
	a.AwaitDeletions()
	a.Eventually("the disk is freed", func() bool { return a.Stored("one") < devtest.Payload/4 && a.Stored("two") < devtest.Payload/4 })
	if left := slices.Concat(a.Entries("one/workspaces"), a.Entries("one/executions")); slices.Contains(left, id) || slices.Contains(left, first.Id) {
		t.Errorf("left: %v", left)
	}

	if e := m.On(t, "one", "ls -A"); e.Workspace == id || e.Stdout.GetText() != "" {
		t.Errorf("the next command: %v", e)
	}
	if envs, err := k.Env.ListEnvironments(t.Context(), connect.NewRequest(&skerryv1.ListEnvironmentsRequest{})); err != nil || len(envs.Msg.Environments) > 0 {
		t.Errorf("environments: %v, %v", envs, err)
	}
	if text := bob.Read(t, "f"); text != "mine\n" {
		t.Errorf("another agent has %q", text)
	}
}

func TestDeleteBranchesAndPurge(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", devtest.CollectOften, "one", "two")
	ada := a.Maker("ada", "lab")
	id := ada.On(t, "one", "echo 1 > f; "+devtest.MakePayload).Workspace
	if _, err := ada.Art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"f"}})); err != nil {
		t.Fatal(err)
	}
	var branches []string
	for _, to := range []string{"two", "one", "two"} {
		branches = append(branches, a.MustReassign(id, to, false).Branch.Id)
	}
	deleteBranch := func(id string) {
		devtest.OperateJSON[skerryv1.DeleteBranchResponse](a, "workspace", "delete-branch", id, "--yes", "--undo-period", "0")
		a.AwaitDeletions()
	}
	deleteBranch(branches[2])
	deleteBranch(branches[1]) // on the runner that has the workspace
	if text := ada.Cat(t, &skerryv1.WorkspaceSelector{Branch: branches[0]}, "f"); text != "1\n" {
		t.Errorf("the remaining branch has %q", text)
	}
	devtest.WantState(t, ada.Sh(t, "test -s big"), "completed", "exited")
	deleteBranch(branches[0])
	a.Eventually("the old runner is freed", func() bool { return a.Stored("one") < devtest.Payload/4 })
	a.MustReassign(id, "one", false)
	ada.Start(t, "test -s big && sleep 600", &skerryv1.RunOptions{Background: true, IdempotencyKey: "key"})

	if _, err := ada.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "kid"})); err != nil {
		t.Fatal(err)
	}
	a.Refuses("--descendants", "agent", "purge", "ada", "--yes")
	a.Refuses("admin token", "agent", "purge", "admin", "--yes")
	devtest.OperateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--descendants", "--yes", "--undo-period", "0")
	a.AwaitDeletions()
	a.Eventually("the disk is freed", func() bool { return a.Stored("one") < devtest.Payload/4 && a.Stored("two") < devtest.Payload/4 })
	if agents := devtest.OperateJSON[skerryv1.ListAgentsResponse](a, "agent", "list").Agents; len(agents) != 1 {
		t.Errorf("agents: %v", agents)
	}
	next := a.Maker("ada", "lab")
	if e := next.Wait(t, next.Start(t, "ls", &skerryv1.RunOptions{Runner: "one", IdempotencyKey: "key"}).Id); e.State != "completed" || e.Stdout.GetText() != "" {
		t.Errorf("a new agent of that name: %v", e)
	}
	if text, err := next.Read(t, "f"); text != "1\n" {
		t.Errorf("the artifact: %q, %v", text, err)
	}
}

//skerry:test exempt=away: it writes into the runner's directory, and counts lines in that runner's log
func TestStopAgents(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	// queue starts a command that waits for the file "go", and queues one behind it.
	queue := func(m *devtest.Mover) (tree string, running, queued *skerryv1.Execution) {
		running = m.Start(t, "until test -e go; do sleep 0.05; done", &skerryv1.RunOptions{Background: true})
		a.Eventually("it runs", func() bool { return m.Get(t, running.Id).State == "running" })
		return filepath.Join(a.Dir, "one/workspaces", running.Workspace, "tree"), running, m.Start(t, "touch ran", &skerryv1.RunOptions{Background: true})
	}
	live := func() (ids []string) {
		list, err := a.CA.Executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true}))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list.Msg.Executions {
			ids = append(ids, e.Id)
		}
		return ids
	}
	up, kept, _ := queue(a.Mover("up"))
	down, _, _ := queue(a.Mover("down"))
	other := a.Mover("other")
	otherTree, _, resumed := queue(other)
	devtest.OperateJSON[skerryv1.ArchiveAgentResponse](a, "agent", "archive", "up")
	a.Eventually("the queued one is cancelled", func() bool { return len(live()) == 5 })
	if !slices.Contains(live(), kept.Id) {
		t.Error("the archive cancelled a running command")
	}
	a.Crash("one")
	devtest.OperateJSON[skerryv1.ArchiveAgentResponse](a, "agent", "archive", "down")
	a.Refuses("nothing was cancelled on one", "agent", "cancel", "up")
	for _, tree := range []string{up, down, otherTree} {
		devtest.WriteFile(t, tree+"/go", "")
	}
	a.Head.Kill() // the runner must hold its queue by itself
	a.Nodes["one"].Start()
	a.Eventually("the runner commits the three that ran", func() bool { return strings.Count(a.Nodes["one"].Log.String(), "execution ended") >= 4 })
	a.Head.Start()
	a.Up("one")
	devtest.WantState(t, other.Wait(t, resumed.Id), "completed", "exited")
	a.Eventually("all have ended", func() bool { return len(live()) == 0 })
	for _, tree := range []string{up, down} {
		if _, err := os.Stat(tree + "/ran"); err == nil {
			t.Errorf("queued work of an archived agent ran in %s", tree)
		}
	}

	parent, outsider := a.Maker("parent", "lab"), a.Mover("outsider")
	token, err := parent.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "kid"}))
	if err != nil {
		t.Fatal(err)
	}
	kid := &devtest.Mover{Client: a.Client(token.Msg.Secret)}
	_, spared, _ := queue(outsider)
	for _, args := range [][]string{{"parent", "--descendants"}, {"--project", "lab"}} {
		queue(parent.Mover)
		_, _, queued := queue(kid)
		if res := devtest.OperateJSON[skerryv1.CancelWorkResponse](a, append([]string{"agent", "cancel"}, args...)...); res.Cancelled != 4 {
			t.Errorf("%v: %v", args, res)
		}
		devtest.WantState(t, kid.Wait(t, queued.Id), "cancelled", "cancelled")
		a.Eventually("only the outsider's remain", func() bool { return len(live()) == 2 && slices.Contains(live(), spared.Id) })
	}
	devtest.OperateJSON[skerryv1.CancelWorkResponse](a, "agent", "cancel", "outsider")
	devtest.WantState(t, outsider.Wait(t, spared.Id), "cancelled", "cancelled")
}

// The scripts leave what a crash at each step of dropping or restoring would.
//
//skerry:test exempt=away: it changes the runner's directory
func TestCrashWhileDroppingADirectoryLosesNothing(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	m := a.Mover("ada")
	const describe = "sha256sum d/*; stat -c '%n %a %h %y' d d/*; cat later"
	dir := "one/workspaces/" + m.Sh(t, "mkdir d; seq 1000 > d/f; echo x > d/g; chmod 640 d/g; touch later").Workspace
	const moved = "mkdir tmp/idle-1; touch dormant; mv tree tmp/idle-1/tree"
	for _, crash := range []struct {
		name, script string
		dormant      bool
	}{
		{"marker written", "mkdir tmp/idle-1; touch dormant", false},
		{"directory moved", moved, true},
		{"directory half removed", moved + "; rm tmp/idle-1/tree/d/f", true},
		{"marker lost", moved + "; rm dormant", false},
	} {
		before := m.Sh(t, "echo "+crash.name+" >> later; "+describe)
		a.RestartAfter("one", "cd "+dir+"; "+crash.script)
		if got := m.Find(t, before.Workspace).Dormant; got != crash.dormant {
			t.Errorf("%s: dormant is %v", crash.name, got)
		}
		after := m.Sh(t, describe)
		if after.Stdout.GetText() != before.Stdout.GetText() || after.Snapshot.Digest != before.Snapshot.Digest {
			t.Errorf("%s: before:\n%v\nafter:\n%v", crash.name, before, after)
		}
		if left := a.Entries(dir + "/tmp"); slices.Contains(left, "idle-1") || slices.Contains(a.Entries(dir), "dormant") {
			t.Errorf("%s: the marker or one of %v remains", crash.name, left)
		}
	}
}

//skerry:test exempt=away: it inspects the runner's directory
func TestIdleWorkspaceDropsItsDirectory(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "store: {drop_idle_after: 1s}\n", "one")
	m, special := a.Mover("ada"), a.Mover("bob")
	const describe = "sha256sum big; stat -c '%n %a %h %y' big d d/f; readlink l; cat ~/kept"
	home := &skerryv1.RunOptions{PersistentHome: new(true)}
	before := m.Wait(t, m.Start(t, devtest.MakePayload+"; mkdir d; echo x > d/f; ln d/f hard; ln -s d l; chmod 640 big; echo home > ~/kept; "+describe, home).Id)
	pipe := special.Sh(t, "mkfifo pipe").Workspace
	dir := "one/workspaces/" + before.Workspace
	dropped := func() bool { return m.Find(t, before.Workspace).Dormant && a.Stored(dir) < devtest.Payload }
	a.Eventually("the directory is dropped", dropped)
	a.RestartAfter("one", "true")
	if text := m.Read(t, "d/f"); text != "x\n" || !dropped() {
		t.Errorf("read %q; a restart or a committed read must not restore the directory", text)
	}
	after := m.Wait(t, m.Start(t, describe, home).Id)
	if after.Stdout.GetText() != before.Stdout.GetText() || after.Snapshot.Digest != before.Snapshot.Digest {
		t.Errorf("before:\n%v\nafter:\n%v", before, after)
	}
	a.Eventually("the directory is dropped again", dropped)
	m.Write(t, "new", "text")
	devtest.WantState(t, m.Sh(t, "test -s big -a -s new"), "completed", "exited")

	a.Eventually("the other one is examined", func() bool { return strings.Contains(a.Nodes["one"].Log.String(), "a snapshot does not hold") })
	if !slices.Contains(a.Entries("one/workspaces/"+pipe+"/tree"), "pipe") {
		t.Error("an entry that no snapshot holds was dropped")
	}
}

package e2e

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	payload     = 8 << 20
	makePayload = "head -c 8388608 /dev/urandom > big"
	// collectOften also shortens the pause between two collections.
	collectOften = "store: {collect_every: 1s}\n"
)

// operate runs the CLI as an admin, without a terminal.
func (a *apart) operate(args ...string) (string, error) {
	cmd := exec.CommandContext(a.t.Context(), filepath.Join(binDir, "skerry"), args...)
	cmd.Env = []string{"HOME=" + a.dir, "SKERRY_ENDPOINT=" + a.ready.Endpoint, "SKERRY_TOKEN=" + a.ready.Token}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// operateJSON runs a command that must succeed and decodes its response.
func operateJSON[T any, P interface {
	*T
	proto.Message
}](a *apart, args ...string) P {
	a.t.Helper()
	res := P(new(T))
	out, err := a.operate(append(args, "--json")...)
	if err == nil {
		err = protojson.Unmarshal([]byte(out), res)
	}
	if err != nil {
		a.t.Fatalf("skerry %v: %v\n%s", args, err, out)
	}
	return res
}

func (a *apart) refuses(want string, args ...string) {
	a.t.Helper()
	if out, err := a.operate(args...); err == nil || !strings.Contains(out, want) {
		a.t.Fatalf("skerry %v: %v, want %q in:\n%s", args, err, want, out)
	}
}

func (a *apart) deletions() []*skerryv1.Deletion {
	return operateJSON[skerryv1.ListDeletionsResponse](a, "deletion", "list").Deletions
}

func (a *apart) awaitDeletions() {
	a.t.Helper()
	a.eventually("deletions finish", func() bool { return len(a.deletions()) == 0 })
}

// stored sums the files below a directory, except the store's reserve and the journal.
func (a *apart) stored(dir string) (sum int64) {
	_ = filepath.WalkDir(filepath.Join(a.dir, dir), func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() && !strings.Contains(e.Name(), "reserve") && !strings.HasPrefix(e.Name(), "journal.db") {
			if info, err := e.Info(); err == nil {
				sum += info.Size()
			}
		}
		return nil
	})
	return sum
}

func (a *apart) entries(dir string) (names []string) {
	all, _ := os.ReadDir(filepath.Join(a.dir, dir))
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names
}

func newApartWith(t *testing.T, coordinator, runner string, names ...string) *apart {
	a := newApart(t, coordinator)
	a.more = map[string]string{}
	for _, name := range names {
		a.more[name] = runner
		a.node(name)
	}
	for _, name := range names {
		a.up(name)
	}
	return a
}

func (k *keeper) makeEnvironment(t *testing.T) string {
	t.Helper()
	made, err := k.env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	k.ended(made.Msg.Revision)
	return made.Msg.Environment.Id
}

func TestDeletedWorkspaceFreesEveryRunner(t *testing.T) {
	t.Parallel()
	a := newApart(t, onCommit, "one", "two") // no scheduled collection falls into the test
	k, bob := a.keeper("ada"), a.mover("bob")
	m := &mover{client: k.client}
	first := m.on(t, "one", makePayload+"; echo logged")
	id := first.Workspace
	k.makeEnvironment(t)
	wantState(t, m.wait(t, m.start(t, "echo x > ~/kept", &skerryv1.RunOptions{PersistentHome: new(true)}).Id), "completed", "exited")
	a.replicated(bob, bob.on(t, "one", "echo mine > f").Workspace) // a pull in flight would delay the collection
	a.replicated(m, id)
	a.crash("two")

	plan := operateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--dry-run").Deletion
	var kinds []string
	for _, item := range plan.Items {
		kinds = append(kinds, item.Runner+" "+item.Kind)
	}
	if want := []string{"one directory", "one environments", "one home", "one logs", "one snapshot", "two replica"}; !slices.Equal(kinds, want) || plan.Bytes < 3*payload {
		t.Errorf("dry run: %v", plan)
	}
	a.refuses("--yes", "workspace", "delete", id)
	if pending := a.deletions(); len(pending) > 0 {
		t.Fatalf("pending without a confirmation: %v", pending)
	}

	d := operateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--yes").Deletion
	if _, err := m.files.ReadFile(t.Context(), connect.NewRequest(&skerryv1.ReadFileRequest{Path: "big"})); problem.Of(err).GetReason() != problem.DeletionPending {
		t.Errorf("read during the undo period: %v", err)
	}
	operateJSON[skerryv1.UndoDeletionResponse](a, "deletion", "undo", d.Id)
	wantState(t, m.sh(t, "test -s big"), "completed", "exited")

	a.crash("one")
	listed := operateJSON[skerryv1.ListWorkspacesResponse](a, "workspace", "list", "--all").Workspaces[0]
	if listed.State != "unreachable" || listed.GetUsage().GetBytes() != payload {
		t.Errorf("listed %v", listed)
	}
	d = operateJSON[skerryv1.DeleteWorkspaceResponse](a, "workspace", "delete", id, "--yes", "--undo-period", "0").Deletion
	a.eventually("it waits for both", func() bool { return slices.Equal(a.deletions()[0].WaitingFor, []string{"one", "two"}) })
	a.refuses("NOT_FOUND", "deletion", "undo", d.Id)
	if a.stored("one") < 2*payload || a.stored("two") < payload {
		t.Fatalf("the runners have %d and %d bytes", a.stored("one"), a.stored("two"))
	}
	a.nodes["one"].start()
	a.nodes["two"].start()
	a.awaitDeletions()
	a.eventually("the disk is freed", func() bool { return a.stored("one") < payload/4 && a.stored("two") < payload/4 })
	if left := slices.Concat(a.entries("one/workspaces"), a.entries("one/executions")); slices.Contains(left, id) || slices.Contains(left, first.Id) {
		t.Errorf("left: %v", left)
	}

	if e := m.on(t, "one", "ls -A"); e.Workspace == id || e.Stdout.GetText() != "" {
		t.Errorf("the next command: %v", e)
	}
	if envs, err := k.env.ListEnvironments(t.Context(), connect.NewRequest(&skerryv1.ListEnvironmentsRequest{})); err != nil || len(envs.Msg.Environments) > 0 {
		t.Errorf("environments: %v, %v", envs, err)
	}
	if text := bob.read(t, "f"); text != "mine\n" {
		t.Errorf("another agent has %q", text)
	}
}

func TestDeleteBranchesAndPurge(t *testing.T) {
	t.Parallel()
	a := newApartWith(t, "", collectOften, "one", "two")
	ada := a.maker("ada", "lab")
	id := ada.on(t, "one", "echo 1 > f; "+makePayload).Workspace
	if _, err := ada.art.DeclareArtifacts(t.Context(), connect.NewRequest(&skerryv1.DeclareArtifactsRequest{Paths: []string{"f"}})); err != nil {
		t.Fatal(err)
	}
	var branches []string
	for _, to := range []string{"two", "one", "two"} {
		branches = append(branches, a.mustReassign(id, to, false).Branch.Id)
	}
	deleteBranch := func(id string) {
		operateJSON[skerryv1.DeleteBranchResponse](a, "workspace", "delete-branch", id, "--yes", "--undo-period", "0")
		a.awaitDeletions()
	}
	deleteBranch(branches[2])
	deleteBranch(branches[1]) // on the runner that has the workspace
	if text := ada.cat(t, &skerryv1.WorkspaceSelector{Branch: branches[0]}, "f"); text != "1\n" {
		t.Errorf("the remaining branch has %q", text)
	}
	wantState(t, ada.sh(t, "test -s big"), "completed", "exited")
	deleteBranch(branches[0])
	a.eventually("the old runner is freed", func() bool { return a.stored("one") < payload/4 })
	a.mustReassign(id, "one", false)
	ada.start(t, "test -s big && sleep 600", &skerryv1.RunOptions{Background: true, IdempotencyKey: "key"})

	if _, err := ada.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "kid"})); err != nil {
		t.Fatal(err)
	}
	a.refuses("--descendants", "agent", "purge", "ada", "--yes")
	a.refuses("admin token", "agent", "purge", "admin", "--yes")
	operateJSON[skerryv1.PurgeAgentResponse](a, "agent", "purge", "ada", "--descendants", "--yes", "--undo-period", "0")
	a.awaitDeletions()
	a.eventually("the disk is freed", func() bool { return a.stored("one") < payload/4 && a.stored("two") < payload/4 })
	if agents := operateJSON[skerryv1.ListAgentsResponse](a, "agent", "list").Agents; len(agents) != 1 {
		t.Errorf("agents: %v", agents)
	}
	next := a.maker("ada", "lab")
	if e := next.wait(t, next.start(t, "ls", &skerryv1.RunOptions{Runner: "one", IdempotencyKey: "key"}).Id); e.State != "completed" || e.Stdout.GetText() != "" {
		t.Errorf("a new agent of that name: %v", e)
	}
	if text, err := next.read(t, "f"); text != "1\n" {
		t.Errorf("the artifact: %q, %v", text, err)
	}
}

func TestStopAgents(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	// queue starts a command that waits for the file "go", and queues one behind it.
	queue := func(m *mover) (tree string, running, queued *skerryv1.Execution) {
		running = m.start(t, "until test -e go; do sleep 0.05; done", &skerryv1.RunOptions{Background: true})
		a.eventually("it runs", func() bool { return m.get(t, running.Id).State == "running" })
		return filepath.Join(a.dir, "one/workspaces", running.Workspace, "tree"), running, m.start(t, "touch ran", &skerryv1.RunOptions{Background: true})
	}
	live := func() (ids []string) {
		list, err := a.ca.ex.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{Everybody: true}))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range list.Msg.Executions {
			ids = append(ids, e.Id)
		}
		return ids
	}
	up, kept, _ := queue(a.mover("up"))
	down, _, _ := queue(a.mover("down"))
	other := a.mover("other")
	otherTree, _, resumed := queue(other)
	operateJSON[skerryv1.ArchiveAgentResponse](a, "agent", "archive", "up")
	a.eventually("the queued one is cancelled", func() bool { return len(live()) == 5 })
	if !slices.Contains(live(), kept.Id) {
		t.Error("the archive cancelled a running command")
	}
	a.crash("one")
	operateJSON[skerryv1.ArchiveAgentResponse](a, "agent", "archive", "down")
	a.refuses("nothing was cancelled on one", "agent", "cancel", "up")
	for _, tree := range []string{up, down, otherTree} {
		writeFile(t, tree+"/go", "")
	}
	a.head.kill() // the runner must hold its queue by itself
	a.nodes["one"].start()
	a.eventually("the runner commits the three that ran", func() bool { return strings.Count(a.nodes["one"].log.String(), "execution ended") >= 4 })
	a.head.start()
	a.up("one")
	wantState(t, other.wait(t, resumed.Id), "completed", "exited")
	a.eventually("all have ended", func() bool { return len(live()) == 0 })
	for _, tree := range []string{up, down} {
		if _, err := os.Stat(tree + "/ran"); err == nil {
			t.Errorf("queued work of an archived agent ran in %s", tree)
		}
	}

	parent, outsider := a.maker("parent", "lab"), a.mover("outsider")
	token, err := parent.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "kid"}))
	if err != nil {
		t.Fatal(err)
	}
	kid := &mover{client: a.client(token.Msg.Secret)}
	_, spared, _ := queue(outsider)
	for _, args := range [][]string{{"parent", "--descendants"}, {"--project", "lab"}} {
		queue(parent.mover)
		_, _, queued := queue(kid)
		if res := operateJSON[skerryv1.CancelWorkResponse](a, append([]string{"agent", "cancel"}, args...)...); res.Cancelled != 4 {
			t.Errorf("%v: %v", args, res)
		}
		wantState(t, kid.wait(t, queued.Id), "cancelled", "cancelled")
		a.eventually("only the outsider's remain", func() bool { return len(live()) == 2 && slices.Contains(live(), spared.Id) })
	}
	operateJSON[skerryv1.CancelWorkResponse](a, "agent", "cancel", "outsider")
	wantState(t, outsider.wait(t, spared.Id), "cancelled", "cancelled")
}

// The scripts leave what a crash at each step of dropping or restoring would.
func TestCrashWhileDroppingADirectoryLosesNothing(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one")
	m := a.mover("ada")
	const describe = "sha256sum d/*; stat -c '%n %a %h %y' d d/*; cat later"
	dir := "one/workspaces/" + m.sh(t, "mkdir d; seq 1000 > d/f; echo x > d/g; chmod 640 d/g; touch later").Workspace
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
		before := m.sh(t, "echo "+crash.name+" >> later; "+describe)
		a.restartAfter("one", "cd "+dir+"; "+crash.script)
		if got := m.find(t, before.Workspace).Dormant; got != crash.dormant {
			t.Errorf("%s: dormant is %v", crash.name, got)
		}
		after := m.sh(t, describe)
		if after.Stdout.GetText() != before.Stdout.GetText() || after.Snapshot.Digest != before.Snapshot.Digest {
			t.Errorf("%s: before:\n%v\nafter:\n%v", crash.name, before, after)
		}
		if left := a.entries(dir + "/tmp"); slices.Contains(left, "idle-1") || slices.Contains(a.entries(dir), "dormant") {
			t.Errorf("%s: the marker or one of %v remains", crash.name, left)
		}
	}
}

func TestIdleWorkspaceDropsItsDirectory(t *testing.T) {
	t.Parallel()
	a := newApartWith(t, "", "store: {drop_idle_after: 1s}\n", "one")
	m, special := a.mover("ada"), a.mover("bob")
	const describe = "sha256sum big; stat -c '%n %a %h %y' big d d/f; readlink l; cat ~/kept"
	home := &skerryv1.RunOptions{PersistentHome: new(true)}
	before := m.wait(t, m.start(t, makePayload+"; mkdir d; echo x > d/f; ln d/f hard; ln -s d l; chmod 640 big; echo home > ~/kept; "+describe, home).Id)
	pipe := special.sh(t, "mkfifo pipe").Workspace
	dir := "one/workspaces/" + before.Workspace
	dropped := func() bool { return m.find(t, before.Workspace).Dormant && a.stored(dir) < payload }
	a.eventually("the directory is dropped", dropped)
	a.restartAfter("one", "true")
	if text := m.read(t, "d/f"); text != "x\n" || !dropped() {
		t.Errorf("read %q; a restart or a committed read must not restore the directory", text)
	}
	after := m.wait(t, m.start(t, describe, home).Id)
	if after.Stdout.GetText() != before.Stdout.GetText() || after.Snapshot.Digest != before.Snapshot.Digest {
		t.Errorf("before:\n%v\nafter:\n%v", before, after)
	}
	a.eventually("the directory is dropped again", dropped)
	m.write(t, "new", "text")
	wantState(t, m.sh(t, "test -s big -a -s new"), "completed", "exited")

	a.eventually("the other one is examined", func() bool { return strings.Contains(a.nodes["one"].log.String(), "a snapshot does not hold") })
	if !slices.Contains(a.entries("one/workspaces/"+pipe+"/tree"), "pipe") {
		t.Error("an entry that no snapshot holds was dropped")
	}
}

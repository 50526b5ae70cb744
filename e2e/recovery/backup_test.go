package recovery

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	quickGrace = "runner_grace: 1s\n"
	fillTree   = `mkdir -p a/b empty; echo $RANDOM >a/b/text; : >a/nothing; ln -s b/text a/link; echo true >'tool ü'; chmod 755 'tool ü'; head -c 3000000 /dev/urandom >large`
	// describeTree prints the type, mode, link target, time and content of every file.
	describeTree = `find . -mindepth 1 -printf '%y %m %l %p\n' | sort; find . -type f -printf '%T@ %p\n' | sort; find . -type f -exec sha256sum {} + | sort`
)

type copyReport struct{ Items, Copied, Bytes int }

func mustCopy(t *testing.T, a *devtest.Apart, args ...string) (r copyReport) {
	t.Helper()
	out, err := a.Operate(append([]string{"cluster", "--json"}, args...)...)
	if err == nil {
		err = json.Unmarshal([]byte(out[strings.Index(out, "{"):]), &r)
	}
	if err != nil {
		t.Fatalf("skerry cluster %v: %v\n%s", args, err, out)
	}
	return r
}

// emptyCluster starts its runners one by one, so that they get their numbers in that order.
func emptyCluster(t *testing.T, runners ...string) *devtest.Apart {
	a := devtest.NewApart(t, quickGrace)
	for _, name := range runners {
		a.Node(name)
		a.Up(name)
	}
	return a
}

func output(t *testing.T, c *devtest.Client, command string) string {
	t.Helper()
	e := c.Sh(t, command)
	devtest.WantState(t, e, "completed", "exited")
	return c.Log(t, e.Id, "stdout")
}

//skerry:test quick
func TestBackupRestoresEveryFileIntoAnEmptyCluster(t *testing.T) {
	t.Parallel()
	old, dir := emptyCluster(t, "one", "two"), t.TempDir()
	tokens, trees := map[string]string{}, map[string]string{}
	for agent, runner := range map[string]string{"ann": "one", "bob": "two", "idle": "one"} {
		_, tokens[agent] = old.Agent(agent)
		command := map[bool]string{true: "true", false: fillTree}[agent == "idle"]
		wantOutput(t, old, tokens[agent], "", "sh", "--runner", runner, command)
	}
	ann := old.Client(tokens["ann"])
	first := ann.Sh(t, "echo first >result").Snapshot.Digest
	wantOutput(t, old, tokens["ann"], "", "artifact", "declare", "result")
	old.Machines(t, tokens["ann"]).Load("app", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, "saved")))

	whole := mustCopy(t, old, "backup", dir)
	if again := mustCopy(t, old, "backup", dir); whole.Copied != 6 || whole.Bytes < 6e6 || again != (copyReport{Items: 6}) {
		t.Errorf("three workspaces, an artifact, its recipe and an image: first %+v, then %+v", whole, again)
	}
	ann.Write(t, "result", "second\n")
	if changes := mustCopy(t, old, "backup", dir); changes.Copied != 1 || changes.Bytes > 20000 {
		t.Errorf("after a small change: %+v", changes)
	}
	for agent, token := range tokens {
		trees[agent] = output(t, old.Client(token), describeTree)
	}

	// The first has the old names with each other's numbers. The second has an old number under a new name, and lacks a runner.
	for _, runners := range [][]string{{"two", "one"}, {"three"}} {
		fresh := emptyCluster(t, runners...)
		fresh.Refuses("--force", "cluster", "restore", dir)
		if r := mustCopy(t, fresh, "restore", "--force", dir); r.Copied != 6 {
			t.Errorf("%v: %+v", runners, r)
		}
		if r := mustCopy(t, fresh, "restore", "--force", dir); r != (copyReport{Items: 6}) {
			t.Errorf("%v, repeated: %+v", runners, r)
		}
		for agent, token := range tokens {
			if got := output(t, fresh.Client(token), describeTree); got != trees[agent] {
				t.Errorf("%v: %s has\n%s\nwant\n%s", runners, agent, got, trees[agent])
			}
		}
		fresh.Client(tokens["ann"]).RestoreSnapshot(t, first)
		wantOutput(t, fresh, tokens["ann"], "^first\nsaved$", "sh", "--image", "app", `echo "$(<result)"; echo "$(</version)"`)
		wantOutput(t, fresh, tokens["ann"], "the bytes are the same", "artifact", "rerun", "result")
		read := &skerryv1.ReadArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: "result"}}
		if got := devtest.Succeed(t, rpc.NewArtifactServiceClient(fresh.Machines(t, tokens["ann"]).HTTP()).ReadArtifact, read).Text; got != "first\n" {
			t.Errorf("%v: the artifact has %q", runners, got)
		}
	}
}

func TestBackupHasEnvironmentsAndTheWorkspacesOfPilots(t *testing.T) {
	t.Parallel()
	old, dir := devtest.NewPoolSite(t, devtest.CPUPool()), t.TempDir()
	old.Pilot("cpu", "")
	c, token := old.Agent("ann")
	k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(token)}, old.Ready.Endpoint)}
	output(t, c, fillTree)
	env := k.MakeEnvironment(t)
	k.Wheel(env, "", "alpha", "1.0")
	want := output(t, c, describeTree)
	mustCopy(t, old.Apart, "backup", dir)

	fresh := devtest.NewPoolSite(t, devtest.CPUPool())
	mustCopy(t, fresh.Apart, "restore", "--force", dir)
	fresh.Pilot("cpu", "")
	c = fresh.Client(token)
	if got := output(t, c, describeTree); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	c.WantOutput(t, "python -c 'import alpha; print(alpha.VALUE)'", &skerryv1.RunOptions{EnvironmentId: env}, "1.0\n")
}

func TestRestoreIntoTheSameClusterOnlyFillsGaps(t *testing.T) {
	t.Parallel()
	a, dir := emptyCluster(t, "one", "two"), t.TempDir()
	ann, bob, eve := a.Mover("ann"), a.Mover("bob"), a.Mover("eve")
	ann.On(t, "one", "echo saved >f")
	eve.On(t, "one", "echo saved >f")
	bob.On(t, "two", "echo saved >f")
	mustCopy(t, a, "backup", dir)
	eve.Write(t, "f", "later\n")
	bob.Write(t, "f", "later\n")
	_, laterToken := a.Agent("later")

	// A backup of the damaged cluster fails, and keeps the copies that the restore needs.
	a.RestartAfter("one", "rm -r one")
	a.Refuses("1 could not be copied", "cluster", "backup", dir)
	bob.Write(t, "f", "last\n")
	a.Refuses("--accept-loss", "cluster", "restore", dir)
	if got := ann.Read(t, "f"); got != "saved\n" {
		t.Errorf("the unchanged workspace has %q", got)
	}
	if r := mustCopy(t, a, "restore", "--accept-loss", dir); r.Copied != 1 {
		t.Errorf("%+v", r)
	}
	if got := eve.Read(t, "f") + bob.Read(t, "f"); got != "saved\nlast\n" {
		t.Errorf("the lost and the intact workspace have %q", got)
	}
	wantOutput(t, a, laterToken, "^hi$", "sh", "echo hi")
}

func TestRestorePrefersANewerReplica(t *testing.T) {
	t.Parallel()
	a, dir := devtest.NewApart(t, quickGrace+devtest.OnCommit, "one", "two"), t.TempDir()
	ann := a.Mover("ann")
	id := ann.On(t, "one", "echo saved >f").Workspace
	mustCopy(t, a, "backup", dir)
	ann.Write(t, "f", "later\n")
	a.Replicated(ann, id)
	a.Crash("one")
	if r := mustCopy(t, a, "backup", t.TempDir()); r.Copied != 1 {
		t.Errorf("from the replica: %+v", r)
	}
	mustCopy(t, a, "restore", dir)
	if got := ann.Read(t, "f"); got != "later\n" {
		t.Errorf("got %q", got)
	}
}

func TestBackupAndRestoreRefuseWhatWouldLoseData(t *testing.T) {
	t.Parallel()
	a, fresh, dir := emptyCluster(t, "one"), emptyCluster(t, "one"), t.TempDir()+"/new"
	c, token := a.Agent("ann")
	c.Write(t, "f", "the only copy")
	a.Refuses("admin", "--token", token, "cluster", "backup", t.TempDir())
	a.Refuses("is not empty", "cluster", "backup", a.Dir)
	a.Refuses("that skerry cluster backup has completed", "cluster", "restore", t.TempDir())
	mustCopy(t, a, "backup", dir)
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the directory: %v, %v", info, err)
	}
	fresh.Refuses("has a backup of cluster", "cluster", "backup", dir)

	late := a.Mover("late")
	late.On(t, "one", "touch f")
	a.Crash("one")
	a.Refuses("1 could not be copied", "cluster", "backup", "--wait", "0s", dir)
	suitetest.DamageStore(t, dir+"/store", func(stored []byte) bool { return string(stored) == "the only copy" })
	out, err := fresh.Operate("cluster", "restore", "--force", "--wait", "20s", dir)
	if err == nil {
		t.Error("the restore of a damaged and incomplete backup succeeded")
	}
	devtest.WantTexts(t, out, "it is not in this backup", "the backup is damaged", "2 could not be copied")

	a.Nodes["one"].Start()
	a.Up("one")
	mustCopy(t, a, "backup", dir)
	mustCopy(t, fresh, "restore", dir)
	if got := fresh.Client(token).Read(t, "f"); got != "the only copy" {
		t.Errorf("after the next backup: %q", got)
	}
}

func TestI11ABackupThatFillsItsDiskLeavesTheEarlierOne(t *testing.T) {
	t.Parallel()
	a, dir := emptyCluster(t, "one"), t.TempDir()
	devtest.MountTmpfs(t, dir, "256m")
	c, token := a.Agent("ann")
	c.Write(t, "f", "earlier")
	mustCopy(t, a, "backup", dir)
	output(t, c, "echo later >f; "+devtest.MakePayload)
	for _, free := range []uint64{devtest.Payload / 2, 0} {
		devtest.ShrinkDisk(t, dir, free)
		a.Refuses("no space left", "cluster", "backup", dir)
	}
	fresh := emptyCluster(t, "one")
	mustCopy(t, fresh, "restore", "--force", "--accept-loss", dir)
	if got := fresh.Client(token).Read(t, "f"); got != "earlier" {
		t.Errorf("got %q", got)
	}
}

func TestRestoreSpreadsWorkspaces(t *testing.T) {
	t.Parallel()
	old, fresh, dir := emptyCluster(t, "one"), emptyCluster(t, "two", "three"), t.TempDir()
	for _, agent := range []string{"ann", "bob", "eve", "joe"} {
		old.Mover(agent).Write(t, "f", agent)
	}
	mustCopy(t, old, "backup", dir)
	mustCopy(t, fresh, "restore", "--force", dir)
	if two, three := fresh.Entries("two/workspaces"), fresh.Entries("three/workspaces"); len(two) != 2 || len(three) != 2 {
		t.Errorf("the runners have %v and %v", two, three)
	}
}

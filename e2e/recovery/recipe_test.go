package recovery

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func wantOutput(t *testing.T, a *devtest.Apart, token, pattern string, args ...string) string {
	t.Helper()
	out := a.CommandAs(token, args...)
	if !regexp.MustCompile(pattern).MatchString(out) {
		t.Fatalf("skerry %s: no %s in:\n%s", strings.Join(args, " "), pattern, out)
	}
	return out
}

func TestI11RecipeSurvivesItsEnvironmentAndItsRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "runner_grace: 1s\n"+devtest.OnCommit, "one", "two")
	c, ann := a.Agent("ann")
	k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(ann)}, a.Ready.Endpoint)}
	wantOutput(t, a, ann, "", "sh", "--runner", "one", "true")
	env := k.MakeEnvironment(t)
	k.Wheel(env, "one", "alpha", "1.0")
	devtest.WantState(t, c.Wait(t, c.Start(t, `python -c 'import alpha; print(alpha.VALUE)' > version`, &skerryv1.RunOptions{EnvironmentId: env}).Id), "completed", "exited")
	k.Wheel(env, "one", "alpha", "2.0")
	wantOutput(t, a, ann, "private", "artifact", "declare", "version")
	wantOutput(t, a, ann, "", "env", "delete", "science")
	wantOutput(t, a, ann, "the environment revision has expired, but version 1", "file", "provenance", "version")
	a.Eventually("the recipe has two copies", func() bool {
		return regexp.MustCompile(`"runners":\s*\[\s*"one",\s*"two"`).MatchString(a.CommandAs(ann, "artifact", "recipe", "version", "--json"))
	})
	a.Nodes["one"].Kill()
	a.Eventually("one is down", func() bool { return a.RunnerNamed("one").State != skerryv1.RunnerUp })
	wantOutput(t, a, ann, "on two: the bytes are the same", "artifact", "rerun", "version")
}

func TestRecipeKeepsItsImageThroughADrain(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	m := a.MachinesOf(t, "ann")
	ann, base := owner(m), imagetest.Bash(t)
	ann.Upload("one", "app", base.With(t, imagetest.Text("version", 0o644, "first")))
	wantOutput(t, a, m.Token, "^$", "sh", "--runner", "one", "--image", "app", `echo "$(</version)" > seen; echo "$(</version)" > later`)
	wantOutput(t, a, m.Token, "private", "artifact", "declare", "seen")
	wantOutput(t, a, m.Token, "", "image", "delete", "app")
	ann.Upload("one", "app", base.With(t, imagetest.Text("version", 0o644, "second")))
	wantOutput(t, a, m.Token, "on two: the bytes are the same", "artifact", "rerun", "seen", "--runner", "two")
	a.AwaitDeletions()

	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	// The record of this file's command stayed on the drained runner, and its image is gone.
	wantOutput(t, a, m.Token, "private", "artifact", "declare", "later")
	devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	wantOutput(t, a, m.Token, "on two: the bytes are the same", "artifact", "rerun", "seen")
	wantOutput(t, a, m.Token, "not fixed +the image app, which is kept by name only", "artifact", "recipe", "later")
}

func TestI11RecipesAfterABackupIsRestored(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, ann := a.Agent("ann")
	k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(ann)}, a.Ready.Endpoint)}
	workspace := c.Sh(t, "echo 3 > data").Workspace
	k.Wheel(k.MakeEnvironment(t), "one", "alpha", "1.0")
	wantOutput(t, a, ann, "^$", "sh", "--env", "science", `python -c 'import alpha; print(alpha.VALUE)' | cat - data > early; cp early late`)
	wantOutput(t, a, ann, "private", "artifact", "declare", "early")
	wantOutput(t, a, a.Ready.Token, "state of cluster", "cluster", "snapshot", a.Dir+"/state")
	const tar = "tar --xattrs --xattrs-include='*' --numeric-owner "
	a.RestartAfter("one", tar+"--sparse --exclude=one/images -cf backup.tar one")
	c.Sh(t, "nl -w1 -s: data > redone")
	wantOutput(t, a, ann, "private.*\n.*private", "artifact", "declare", "late", "redone")

	a.RestartAfter("one", "mv one old; "+tar+"-xpf backup.tar")
	a.Eventually("the loss is reported", func() bool { return strings.HasSuffix(a.CommandAs(ann, "artifact", "show", "late"), ", lost") })
	wantOutput(t, a, ann, "release it, and declare the file again.*ARTIFACT_LOST", "artifact", "rerun", "late")
	a.MustReassign(workspace, "", true)
	wantOutput(t, a, ann, "released", "artifact", "recipe", "late", "--release")
	wantOutput(t, a, ann, `unchanged +private.*counted\)\nlate was made by`, "artifact", "declare", "late")
	c.Sh(t, "nl -w1 -s: data > redone")
	wantOutput(t, a, ann, "private", "artifact", "declare", "redone")
	wantOutput(t, a, ann, "^1:3$", "artifact", "read", "redone", "--version", "2")

	wantOutput(t, a, a.Ready.Token, "restored", "cluster", "restore", a.Dir+"/state")
	a.Eventually("the runner is back", func() bool { return a.CommandAs(ann, "sh", "rm -f data early late; echo ok") == "ok" })
	wantOutput(t, a, ann, "deleted", "env", "delete", "science")
	wantOutput(t, a, ann, "snapshots removed", "workspace", "prune", "--keep", "1")
	a.RestartAfter("one", devtest.BinDir+"/runnerd cas gc --store one/cas --keep 1")
	wantOutput(t, a, ann, "^1.0\n3$", "artifact", "read", "late")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "early")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "late")
}

// startHeld starts a rerun of f that waits for the file "go", and returns its id and that file's path.
func startHeld(t *testing.T, a *devtest.Apart, token string) (id, signal string) {
	t.Helper()
	id = regexp.MustCompile(`rerun-\w+`).FindString(wantOutput(t, a, token, "--delete", "artifact", "rerun", "f", "--env", "HOLD=1", "--wait", "0s"))
	var found []string
	a.Eventually("it has started", func() bool {
		found = regexp.MustCompile(`(?s)on (\w+): the command is running.*--workspace (\S+)`).FindStringSubmatch(a.CommandAs(token, "artifact", "rerun", "--id", id, "--wait", "0s"))
		return found != nil
	})
	return id, filepath.Join(a.Dir, found[1], "workspaces", found[2], "tree", "go")
}

const held = `[ -z "${HOLD-}" ] || until [ -e go ]; do sleep 0.05; done; echo 1 > f`

func TestI2RecipesAndRerunsSurviveKill9(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, ann := a.Agent("ann")
	crash := func() {
		a.Head.Kill()
		a.Nodes["one"].Kill()
		a.Head.Start()
		a.Nodes["one"].Start()
		a.Up("one")
	}
	c.Sh(t, held)
	wantOutput(t, a, ann, "private", "artifact", "declare", "f")
	crash()
	id, signal := startHeld(t, a, ann)
	crash()
	devtest.WriteFile(t, signal, "")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "--id", id, "--keep")

	a.RestartAfter("one", "rm -r one")
	wantOutput(t, a, ann, `"outcome":\s*"inconclusive"`, "artifact", "rerun", "--id", id, "--json")
	a.Crash("one")
	wantOutput(t, a, a.Ready.Token, "removed", "runner", "remove", "--force", "one")
	wantOutput(t, a, ann, `"outcome":\s*"inconclusive"`, "artifact", "rerun", "--id", id, "--json")
}

// The coordinator dies while the fork's files are still being copied.
//
//skerry:test exempt=away: it must kill the coordinator before the rerun has ended, and the condition delays its calls
func TestI2ARerunThatHasNotStartedSurvivesKill9(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "", "one", "two")
	c, ann := a.Agent("ann")
	c.Write(t, "in", "1")
	c.Sh(t, "cat in in > f")
	wantOutput(t, a, ann, "private", "artifact", "declare", "f")
	for _, runner := range []string{"one", "two"} {
		id := regexp.MustCompile(`rerun-\w+`).FindString(wantOutput(t, a, ann, "--delete", "artifact", "rerun", "f", "--runner", runner, "--wait", "0s"))
		a.Head.Kill()
		a.Head.Start()
		a.Up("one")
		a.Up("two")
		wantOutput(t, a, ann, "on "+runner+": the bytes are the same", "artifact", "rerun", "--id", id)
	}
}

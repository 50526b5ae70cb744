package recovery

import (
	"net/http"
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

func TestRerunContinuesUnderAnotherLeader(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	_, ann := a.Agent("ann")
	wantOutput(t, a, ann, "^$", "sh", "--env", "WAIT=0", `sleep "$WAIT"; echo 1 > f`)
	wantOutput(t, a, ann, "private", "artifact", "declare", "f")
	id := regexp.MustCompile(`rerun-\w+`).FindString(wantOutput(t, a, ann, "--delete", "artifact", "rerun", "f", "--env", "WAIT=3", "--wait", "0s"))
	a.Eventually("it has started", func() bool {
		return strings.Contains(a.CommandAs(ann, "artifact", "rerun", "--id", id, "--wait", "0s", "--keep"), "output: ")
	})
	a.Head.Kill()
	a.Head.Start()
	a.Up("one")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "--id", id)
}

package recovery

import (
	"net/http"
	"path/filepath"
	"regexp"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI11ChainSurvivesItsEnvironmentsAndItsRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "runner_grace: 1s\n"+devtest.OnCommit, "one", "two", "three")
	c, ann := a.Agent("ann")
	k := &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(&http.Client{Transport: devtest.Bearer(ann)}, a.Ready.Endpoint)}
	wantOutput(t, a, ann, "", "sh", "--runner", "one", "mkdir out; echo 1 > out/first")
	env := k.MakeEnvironment(t)
	for _, version := range []string{"1.0", "2.0"} {
		k.Wheel(env, "one", "alpha", version)
		wantOutput(t, a, ann, "^$", "sh", "--env", "science", `python -c 'import alpha; print(alpha.VALUE)' >> out/versions`)
	}
	wantOutput(t, a, ann, "private", "artifact", "declare", "out")
	wantOutput(t, a, ann, "", "env", "delete", "science")
	twice := regexp.MustCompile(`"runners":\s*\[\s*"\w+",\s*"\w+"`)
	a.Eventually("the version and its recipe have two copies", func() bool {
		return len(twice.FindAllString(a.CommandAs(ann, "artifact", "show", "out", "--json"), -1)) == 4 // the latest version is listed twice
	})
	a.Nodes["one"].Kill()
	a.Eventually("one is down", func() bool { return a.RunnerNamed("one").State != skerryv1.RunnerUp })
	for _, runner := range []string{"two", "three"} { // only one of them has the recipe
		wantOutput(t, a, ann, "on "+runner+`: the bytes are the same\n.*\n.*\nstep 1 .* left out; reused: out/first\nnot fixed`,
			"artifact", "rerun", "out", "--from-sources", "--skip", "1", "--runner", runner)
	}
}

//skerry:test exempt=restarted: it chooses the step at which the coordinator loses the variables
func TestI2RerunFromTheSourcesSurvivesKill9(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, ann := a.Agent("ann")
	c.Sh(t, "echo once >> count")
	wait := c.Start(t, `until [ -e go ]; do sleep 0.05; done; rm go; echo once >> count`, nil)
	release := func(dataDir, workspace string) {
		devtest.WriteFile(t, filepath.Join(dataDir, "workspaces", workspace, "tree/go"), "")
	}
	a.Eventually("it runs", func() bool { return c.Get(t, wait.Id).State == skerryv1.StateRunning })
	release(a.DataDirOf(c.Get(t, wait.Id)), wait.Workspace)
	c.Wait(t, wait.Id)
	c.Sh(t, "nl count > f")
	wantOutput(t, a, ann, "private", "artifact", "declare", "f")

	start := func(args ...string) (id, workspace string) {
		args = append([]string{"artifact", "rerun", "f", "--from-sources", "--wait", "0s"}, args...)
		id = regexp.MustCompile(`rerun-\w+`).FindString(wantOutput(t, a, ann, "--delete", args...))
		var found []string
		a.Eventually("its second step runs", func() bool {
			found = regexp.MustCompile(`(?s)step 2 of 3: the command is running.*--workspace (\S+)`).FindStringSubmatch(a.CommandAs(ann, "artifact", "rerun", "--id", id, "--wait", "0s"))
			return found != nil
		})
		return id, found[1]
	}
	id, workspace := start()
	withSecret, _ := start("--env", "KEY=secret")
	a.Head.Kill()
	a.Nodes["one"].Kill()
	a.Head.Start()
	a.Nodes["one"].Start()
	a.Up("one")
	release(filepath.Join(a.Dir, "one"), workspace)
	wantOutput(t, a, ann, "the bytes are the same\n.*\n.*\nnot fixed", "artifact", "rerun", "--id", id)
	wantOutput(t, a, ann, "the values of its variables were not stored", "artifact", "rerun", "--id", withSecret)
	wantOutput(t, a, ann, "^$", "artifact", "rerun", "--id", withSecret, "--delete")
}

package workspaces

import (
	"os"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestConcurrentJobsGetTheirOwnRecipes(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	names, jobs := []string{"job-a", "job-b", "job-c"}, map[string]string{}
	for _, name := range names {
		jobs[name] = c.Start(t, "touch up-"+name+"; until [ -e go-"+name+" ]; do sleep 0.05; done; echo "+name+" > "+name, devtest.Beside()).Id
	}
	d.Eventually("all run", func() bool { return strings.Count(d.CommandAs(ann, "file", "ls", "--live"), "up-job") == 3 })
	for _, name := range names {
		c.Wait(t, c.Start(t, "touch go-"+name, devtest.Beside()).Id)
		c.Wait(t, jobs[name])
	}
	out := d.Prints(ann, `none: any of \d executions may have made it`, "artifact", "declare", "job-a")
	for _, name := range names {
		if !strings.Contains(out, "--execution "+jobs[name]+": touch up-"+name) {
			t.Errorf("%s is no candidate:\n%s", name, out)
		}
	}
	d.Prints(ann, "NO_RECIPE", "artifact", "rerun", "job-a")
	d.Prints(ann, "--execution: .*not the id of an execution", "artifact", "declare", "job-a", "--execution", "job-a")
	d.Prints(ann, "(?s)private.*job-a was made by "+jobs["job-a"]+": touch up-job-a", "artifact", "declare", "job-a", "--execution", jobs["job-a"])
	d.Prints(ann, "identified +by the choice", "artifact", "recipe", "job-a")
	d.Prints(ann, `keeps its first recipe.*; release that \(skerry artifact recipe NAME --release\) and declare`,
		"artifact", "declare", "job-a", "--execution", jobs["job-b"])

	s := d.MCPOverHTTP(t, ann)
	s.Shows("declare_artifact", `{"path":"job-a","execution_id":"`+jobs["job-b"]+`"}`, `release that \(change_recipe with operation release\) and declare`)
	s.Shows("declare_artifact", `{"path":"job-b"}`, "(?s)execution_id:.*"+jobs["job-b"]+": touch up-job-b")
	s.Shows("declare_artifact", `{"path":"job-b","execution_id":"`+jobs["job-a"]+`"}`, "cannot have made it") // it had ended
	s.Shows("declare_artifact", `{"path":"job-b","execution_id":"`+jobs["job-b"]+`"}`, "made by "+jobs["job-b"])
}

func TestRecipeFollowsContent(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	const git = "git -c user.name=a -c user.email=a@example.org "
	for name, steps := range map[string][]string{
		"mv":     {"mv run1 final"},
		"cp":     {"cp -r run1 final"},
		"script": {"for d in run1; do mv $d final; done"},
		"stash":  {git + "stash -u", "git stash pop", "mv run1 final"},
		"packed": {git + "stash -u; git gc -q", "git stash pop", "cp -r run1 final; rm -r run1"},
	} {
		c, ann := d.Agent(name)
		c.Sh(t, "git init -q; "+git+"commit -q --allow-empty -m first")
		made := c.Sh(t, "mkdir run1; head -c 64 /dev/urandom > run1/noise; seq 9 > run1/steady")
		for _, step := range steps {
			c.Sh(t, step)
		}
		noise, steady := "noise-"+name, "steady-"+name
		d.Prints(ann, "final/noise was made by "+made.Id+", as run1/noise: mkdir run1", "artifact", "declare", "final/noise", "--name", noise)
		d.Prints(ann, "the bytes differ\ncommand: mkdir run1.*\ncompared: run1/noise", "artifact", "rerun", noise)
		d.Prints(ann, `(?s)the bytes differ; .* is step 2 \(mkdir run1.*compared: final/noise`, "artifact", "rerun", noise, "--from-sources")
		s := d.MCPOverHTTP(t, ann)
		s.Shows("declare_artifact", `{"path":"final/steady","name":"`+steady+`"}`, "made by "+made.Id)
		rerun := captured(t, d.Prints(ann, "the bytes are the same", "artifact", "rerun", steady, "--keep"), `--id (\S+) --delete`)
		s.Shows("rerun_artifact", `{"rerun_id":"`+rerun+`"}`, "the bytes are the same\ncommand: mkdir run1")
	}
}

func TestRerunOfACopyIsNeverTheSame(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	const stash = "git -c user.name=a -c user.email=a@example.org stash -q -u"
	const oneStep = "checked: one step; it reused input files that earlier commands made: "
	for name, test := range map[string]struct{ hide, restore, plain string }{
		"file":           {"mv out kept", "dd if=kept of=out", "the input already had these bytes in kept"},
		"tar":            {"tar cf kept.tar out; rm out", "tar xf kept.tar", "only moves or copies"},
		"stash":          {stash, "git stash pop", "only moves or copies"},
		"scripted tar":   {"tar cf kept.tar out; rm out", "env tar xf kept.tar", oneStep + "kept.tar"},
		"scripted stash": {stash + "; git gc -q", "env git stash pop", oneStep + ".git/"},
	} {
		name = strings.ReplaceAll(name, " ", "-")
		c, ann := d.Agent(name)
		c.Sh(t, "git init -q; git -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m first")
		c.Sh(t, "head -c 64 /dev/urandom > out; "+test.hide)
		copier := c.Sh(t, test.restore).Id
		declare := []string{"artifact", "declare", "out", "--name", "copy-" + name}
		if name == "file" {
			d.Prints(ann, "(?s)none: .*--execution "+copier, declare...)
			declare = append(declare, "--execution", copier)
		}
		d.Prints(ann, "(?s)private.*made by "+copier, declare...)
		d.Prints(ann, test.plain, "artifact", "rerun", "copy-"+name)
		d.Prints(ann, "the bytes differ; the first step whose output differs", "artifact", "rerun", "copy-"+name, "--from-sources")
	}
}

func TestRepeatedCommandReplacesItsRecipe(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "seq 5 > repeated")
	c.Sh(t, "rm repeated")
	d.Prints(ann, "was made by "+c.Sh(t, "seq 5 > repeated").Id, "artifact", "declare", "repeated")
	c.Sh(t, "seq 6 > unpacked; gzip unpacked")
	c.Sh(t, "gunzip unpacked.gz")
	d.Prints(ann, "was made by .*: gunzip", "artifact", "declare", "unpacked")
}

func TestPruneWarnsOfUndeclaredResults(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "echo 1 > declared; echo 2 > early; echo 3 > .env; echo 4 > gone")
	c.Sh(t, "rm gone; mv early moved")
	workspace := c.Sh(t, "echo 5 > late").Workspace
	d.Prints(ann, "private", "artifact", "declare", "declared")
	d.Prints(ann, "no undeclared result", "workspace", "prune", "--keep", "3", "--dry-run")
	d.Prints(ann, `^nothing was removed; .*: 1 \(moved\)$`, "workspace", "prune", "--keep", "2", "--dry-run")
	d.Prints(d.Ready.Token, `: 2$`, "workspace", "prune", "--keep", "1", "--dry-run", "--workspace", workspace)
	s := d.MCPOverHTTP(t, ann)
	s.Shows("workspace_prune", `{"keep_snapshots":1,"dry_run":true}`, `nothing was removed; .*: 2 \(late, moved\)`)

	terminal := d.NewConsole("--token", ann, "workspace", "prune", "--keep", "1")
	terminal.Await("(late, moved)")
	terminal.Await("[y/N]")
	terminal.Write("n\n")
	if code := terminal.End(); code == 0 {
		t.Error("a refused prune succeeded")
	}
	d.Prints(ann, `^skerry: warning: .*\(moved\)\n.*snapshots removed: 1`, "workspace", "prune", "--keep", "2")
	d.Prints(ann, "none: the history", "artifact", "declare", "moved")
	s.Shows("workspace_prune", `{"keep_snapshots":1}`, `warning: .*: 1 \(late\)`)
}

func TestInterruptedRerunSaysThatItContinues(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, `[ -z "${HOLD-}" ] || sleep 3600; echo 1 > held`)
	d.Prints(ann, "private", "artifact", "declare", "held")
	terminal := d.NewConsole("--token", ann, "artifact", "rerun", "held", "--env", "HOLD=1")
	terminal.Await("started rerun-")
	terminal.Write("\x03")
	terminal.Await("to stop it")
	if code := terminal.End(); code != 130 {
		t.Errorf("exit code %d", code)
	}
	id := captured(t, terminal.Text(), `continues.*skerry artifact rerun --id (rerun-\w+)`)
	d.Prints(ann, "follow: skerry artifact rerun --id "+id, "artifact", "rerun", "--id", id, "--wait", "0s")
	d.Prints(ann, "^$", "artifact", "rerun", "--id", id, "--delete")
	d.Eventually("its command is stopped, and its fork deleted", func() bool {
		left, err := os.ReadDir(d.Dir + "/data/runner/workspaces")
		return err == nil && len(left) == 1
	})
}

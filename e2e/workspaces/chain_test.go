package workspaces

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// put uploads a file through the CLI.
func put(t *testing.T, d *devtest.Dev, token, path, text string) {
	t.Helper()
	local := filepath.Join(t.TempDir(), "file")
	devtest.WriteFile(t, local, text)
	d.Prints(token, "", "file", "put", "--if-exists", "overwrite", local, path)
}

const makefile = "figure.txt: sim.csv plot.sh\n\tsh plot.sh > plotted && mv plotted $@\nsim.csv: sim.sh\n\tsh sim.sh > $@\n"

//skerry:test quick
func TestMakeProjectIsRerunFromItsSources(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	_, ann := d.Agent("ann")
	put(t, d, ann, "Makefile", makefile)
	put(t, d, ann, "sim.sh", "echo x; od -An -N8 -tx8 /dev/urandom")
	put(t, d, ann, "plot.sh", "exit 3")
	d.Prints(ann, "Error 3", "sh", "make")
	put(t, d, ann, "plot.sh", "cksum < sim.csv")
	d.Prints(ann, "plotted", "sh", "make")
	d.Prints(ann, "private", "artifact", "declare", "figure.txt")
	d.Prints(ann, `\n4 +command .* make +plotted, sim.csv +exited with 2\n5 +source .* upload +plot.sh +-\n6 +command .* make +figure.txt`, "artifact", "recipe", "figure.txt")
	d.Prints(ann, "(?s)the bytes are the same.*checked: one step; it reused input files that earlier commands made: plotted, sim.csv\n", "artifact", "rerun", "figure.txt")

	const differs = `the bytes differ; the first step whose output differs is step 4 \(make\)`
	d.Prints(ann, "(?s)^STEP .*"+differs+`.*taken as given: Makefile, sim.sh, plot.sh\nfigure.txt: first differs in line 1.*differs: sim.csv\n  sim.csv: first differs in line 2\n    -2: +\w+\n    \+2: `,
		"artifact", "rerun", "figure.txt", "--from-sources")
	d.Prints(ann, `(?s)the bytes are the same.*step 4 \(make\) was left out; reused: plotted, sim.csv`, "artifact", "rerun", "figure.txt", "--from-sources", "--skip", "4")
	d.Prints(ann, "the result itself would be reused", "artifact", "rerun", "figure.txt", "--from-sources", "--skip", "4-6")
	d.Prints(ann, "use numbers from 1 to 6", "artifact", "rerun", "figure.txt", "--from-sources", "--skip", "4-4000000000")

	s := d.MCPOverHTTP(t, ann)
	s.Shows("get_recipe", `{"name":"figure.txt","first_step":4}`, `\nstep 4 \(command, .*exited with 2\): make\n  files: plotted, sim.csv\nstep 5`)
	s.Shows("rerun_artifact", `{"name":"figure.txt","from_sources":true,"wait_ms":30000}`, differs)
	s.Shows("rerun_artifact", `{"name":"figure.txt","from_sources":true,"skip":["4"],"wait_ms":30000}`, "(?s)the bytes are the same.*reused: plotted, sim.csv")
	s.Shows("rerun_artifact", `{"name":"figure.txt","from_sources":true,"skip":["9"]}`, "skip: .*from 1 to 6")
	id := captured(t, d.Prints(ann, "", "artifact", "show", "figure.txt"), `(art_\w+)`)
	d.Visitor(t, ann).Want("artifacts/"+id, http.StatusOK, "exited with 2", "--from-sources")
}

//skerry:test slow needs=snakemake
func TestSnakemakeProjectIsRerunFromItsSources(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "snakemake")
	d := devtest.New(t)
	_, ann := d.Agent("ann")
	snakefile := func(simulate, plot string) {
		put(t, d, ann, "Snakefile", "rule plot:\n  input: 'sim.csv'\n  output: 'figure.txt'\n  shell: '"+plot+"'\nrule sim:\n  output: 'sim.csv'\n  shell: '"+simulate+"'\n")
	}
	for _, test := range []struct{ name, simulate, want string }{
		{"seeded", "seq 3 > {output}", "the bytes are the same\ncompared: figure.txt\nchecked: from the sources; steps: 4, commands run: 2; taken as given: Snakefile\nnot fixed"},
		{"unseeded", "od -N8 /dev/urandom > {output}", `the first step whose output differs is step 6 \(snakemake -c1\).*differs: sim.csv`},
	} {
		snakefile(test.simulate, "false")
		d.Prints(ann, "Error in rule plot", "sh", "snakemake -c1")
		snakefile(test.simulate, "cksum < {input} > {output}")
		d.Prints(ann, "1 of 1 steps", "sh", "snakemake -c1")
		d.Prints(ann, "private", "artifact", "declare", "figure.txt", "--name", test.name)
		d.Prints(ann, "(?s)the bytes are the same.*earlier commands made: sim.csv, .snakemake/", "artifact", "rerun", test.name)
		d.Prints(ann, "(?s)"+test.want, "artifact", "rerun", test.name, "--from-sources")
	}
}

func TestPublishedResultIsReproduced(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	const commit = "git init -q; git add .; git -c user.name=a -c user.email=a@example.org commit -qm first; git gc -q"
	for name, steps := range map[string][]string{
		"one":      {"rm table.csv; sh run.sh"},
		"two":      {"rm table.csv", "sh run.sh"},
		"in-place": {commit, "sh run.sh"},
		"cloned":   {commit + "; git clone -q --bare . bare; rm table.csv", "git clone -q bare c; mv c/table.csv .", "rm table.csv; sh run.sh"},
	} {
		c, ann := d.Agent(name)
		put(t, d, ann, "run.sh", "seq 3 > table.csv")
		put(t, d, ann, "table.csv", "1\n2\n3\n")
		var last string
		for _, step := range steps {
			last = c.Sh(t, step).Id
		}
		d.Prints(ann, "table.csv was made by "+last, "artifact", "declare", "table.csv", "--name", name)
		d.Prints(ann, "the bytes are the same", "artifact", "rerun", name)
		d.Prints(ann, "the bytes are the same", "artifact", "rerun", name, "--from-sources")
	}

	c, lazy := d.Agent("lazy")
	put(t, d, lazy, "repo/table.csv", "1\n")
	c.Sh(t, "cd repo; "+commit)
	c.Sh(t, "git clone -q repo clone")
	d.Prints(lazy, "made by "+c.Sh(t, "touch clone/table.csv").Id, "artifact", "declare", "clone/table.csv", "--name", "lazy")
	d.Prints(lazy, "(?s)the bytes differ.*table.csv: is empty", "artifact", "rerun", "lazy", "--from-sources")

	c, ann := d.Agent("ann")
	put(t, d, ann, "published", "1\n")
	made := c.Sh(t, "echo 2 > computed").Id
	touched := c.Sh(t, "touch published; echo 2 > computed").Id
	d.Prints(ann, "(?s)computed was made by "+made+".*written again.*--execution "+touched, "artifact", "declare", "published", "computed")
	d.Prints(ann, "did not change the file", "artifact", "rerun", "published")
	d.Prints(ann, "(?s)clear .*the bytes differ.*published: is empty", "artifact", "rerun", "published", "--from-sources")
	d.Prints(ann, "released", "artifact", "recipe", "computed", "--release")
	d.Prints(ann, "computed was made by "+touched, "artifact", "declare", "computed", "--execution", touched)
	d.Prints(ann, "the bytes are the same", "artifact", "rerun", "computed")
}

func TestChainSaysWhatItReused(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "od -N8 /dev/urandom > cache")
	c.Sh(t, "echo 1 > other")
	d.Prints(ann, "snapshots removed", "workspace", "prune", "--keep", "1")
	c.Sh(t, "cksum < cache > pruned")
	d.Prints(ann, "private", "artifact", "declare", "pruned")
	d.Prints(ann, "checked: one step; earlier commands may have made its input files", "artifact", "rerun", "pruned")
	d.Prints(ann, `(?s)the bytes are equal, but step 1 reused.*no longer reaches the sources.*; reused: cache, other`, "artifact", "rerun", "pruned", "--from-sources")
	d.Prints(ann, `(?s)the bytes are the same.*left out; reused: cache, other`, "artifact", "rerun", "pruned", "--from-sources", "--skip", "1")

	c, bob := d.Agent("bob")
	c.Sh(t, "(echo title; od -N8 /dev/urandom) > table")
	d.MCPOverHTTP(t, bob).Good("edit_file", map[string]any{"path": "table", "old_string": "title", "new_string": "Title"})
	c.Sh(t, "cksum < table > edited")
	d.Prints(bob, "private", "artifact", "declare", "edited")
	d.Prints(bob, `(?s)step 2 reused.*differs is step 1.*step 2 \(edit\) was not repeated.*; reused: table`, "artifact", "rerun", "edited", "--from-sources")

	c, dee := d.Agent("dee")
	c.Sh(t, "od -N8 /dev/urandom > log")
	job := c.Start(t, `[ -n "${AGAIN-}" ] || until [ -e go ]; do sleep 0.05; done`, devtest.Beside())
	d.Eventually("the job runs", func() bool { return strings.Contains(d.CommandAs(dee, "exec", "status", job.Id), "running") })
	d.MCPOverHTTP(t, dee).Good("write_file", map[string]any{"path": "go", "content": "by hand", "concurrent": true})
	c.Wait(t, job.Id)
	c.Sh(t, "cksum < go > beside")
	d.Prints(dee, "private", "artifact", "declare", "beside")
	if out := d.Prints(dee, "the bytes are the same; the steps that differ did not", "artifact", "rerun", "beside", "--from-sources", "--env", "AGAIN=1"); strings.Contains(out, "older runner") {
		t.Error(out)
	}

	c, cy := d.Agent("cy")
	d.Prints(cy, "^$", "sh", "--env", "KEY=secret", `echo "${#KEY}" > length`)
	c.Sh(t, `echo "$(cat length) ${KEY-}" > keyed`)
	d.Prints(cy, "private", "artifact", "declare", "keyed")
	d.Prints(cy, `(?s)step 1 \(echo .*\): the command exited with 1.*in step 1: variables that are unset.*KEY`, "artifact", "rerun", "keyed", "--from-sources")
	d.Prints(cy, "the bytes are the same", "artifact", "rerun", "keyed", "--from-sources", "--env", "KEY=secret")
}

func TestChainIsSharedSeparately(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	_, bob := d.Agent("bob")
	put(t, d, ann, "data", "3\n")
	d.Prints(ann, "", "file", "put", "--include-sensitive", "--if-exists", "overwrite", "/dev/null", ".env")
	c.Sh(t, "cat data data > twice # hunter2")
	c.Sh(t, "ls -A > listing")
	d.Prints(ann, "private", "artifact", "declare", "listing")
	d.Prints(ann, ": shared, ", "artifact", "recipe", "listing", "--share")
	if out := d.Prints(bob, "the chain is private", "artifact", "recipe", "listing", "--json"); strings.Contains(out, "hunter2") {
		t.Errorf("an earlier command is shared: %s", out)
	}
	other := d.MCPOverHTTP(t, bob)
	ask := &skerryv1.RerunArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: "listing"}, FromSources: true}
	recipes := rpc.NewRecipeServiceClient(&http.Client{Transport: devtest.Bearer(bob)}, d.Ready.Endpoint)
	if _, err := recipes.RerunArtifact(t.Context(), connect.NewRequest(ask)); connect.CodeOf(err) != connect.CodePermissionDenied {
		t.Errorf("a private chain is rerun: %v", err)
	}
	d.Prints(ann, "shared with its chain", "artifact", "recipe", "listing", "--share", "--with-chain")
	other.Shows("get_recipe", `{"name":"listing"}`, "hunter2")
	d.Prints(bob, `(?s)the bytes differ.*-1: \.env`, "artifact", "rerun", "listing", "--from-sources")
	d.Prints(ann, "the bytes are the same", "artifact", "rerun", "listing", "--from-sources")
	d.Prints(ann, ": shared, ", "artifact", "recipe", "listing", "--share")
	d.Prints(bob, "the chain is private", "artifact", "rerun", "listing", "--from-sources")
}

func TestChainCountsTowardTheQuota(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "head -c 3000000 /dev/urandom > big")
	c.Sh(t, "wc -c < big > size; rm big")
	for _, name := range []string{"first", "second", "third", "fourth"} {
		c.Sh(t, "echo "+name+" | cat - size > "+name)
	}
	d.Prints(d.Ready.Token, "", "quota", "set", "--agent", "ann", "--storage", "4MiB")
	d.Prints(ann, "(?s)no chain: its 2.9 ?MiB would take over half.*private, 8 ?B", "artifact", "declare", "first")
	d.Prints(ann, "no chain from its sources: its 2.9 ?MiB.*release", "artifact", "rerun", "first", "--from-sources")
	d.Prints(d.Ready.Token, "", "quota", "set", "--agent", "ann", "--storage", "8MiB")
	d.Prints(ann, `second .*private, 2.9 ?MiB.*\n.*third .*private, 2.9 ?MiB \(\d+ ?B counted\)`, "artifact", "declare", "second", "third")
	d.Prints(ann, `^PATH.*\n.*private, \d+ ?B`, "artifact", "declare", "fourth", "--no-chain")
	d.Prints(ann, "2.9 MiB", "quota", "list")
}

func TestChainComparesTheLastStepsOtherOutputWithoutKeepingIt(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	c.Sh(t, "head -c 3000000 /dev/urandom > random; head -c 3000000 /dev/zero > steady; cksum < random > sum")
	d.Prints(ann, "private, 0 ?B", "artifact", "declare", "sum")
	d.Prints(ann, "differs: random, sum\n  random: differs\n  sum: first differs in line 1", "artifact", "rerun", "sum", "--from-sources")
}

func TestDirectoryIsAnArtifact(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, ann := d.Agent("ann")
	const build = `mkdir -p out/deep out/empty; seq 3 > out/deep/table; echo "${N-1}" > out/n; touch "out/only${N-1}"; ln -sfn n out/link; echo s > out/.env`
	made := c.Sh(t, build).Id
	d.Prints(ann, "(?s)out was made by "+made+".*without its sensitive paths, such as out/.env", "artifact", "declare", "out")
	c.Sh(t, "touch out/deep; chmod 600 out/n")
	d.Prints(ann, "unchanged", "artifact", "declare", "out/")
	d.Prints(ann, `^"deep/table" +6 bytes +sha256:\w+\n"link" +symlink to "n"\n"n" .*\n"only1" .*$`, "artifact", "read", "out")
	d.Prints(ann, "the bytes are the same", "artifact", "rerun", "out")
	d.Prints(ann, "the bytes are the same", "artifact", "rerun", "out", "--from-sources")
	d.Prints(ann, `(?s)the bytes differ.*out/n: first differs in line 1\n  -1: 1\n  \+1: 2\nout/only1: only the original has it\nout/only2: only the rerun has it`,
		"artifact", "rerun", "out", "--env", "N=2")
	d.Prints(ann, "the whole workspace cannot", "artifact", "declare", ".")

	local := filepath.Join(t.TempDir(), "copy")
	d.Prints(ann, "^$", "artifact", "get", "out", "-o", local)
	if text, err := os.ReadFile(local + "/link"); string(text) != "1\n" {
		t.Errorf("the download has %q, %v", text, err)
	}
	b, bob := d.Agent("bob")
	d.Prints(bob, "^in +\\d+ bytes +sha256:", "artifact", "copy", "out", "--to", "in")
	d.Prints(bob, "^deep empty link n only1 3$", "sh", "echo $(ls -A in) $(tail -1 in/deep/table)")
	b.Sh(t, "echo mine > in/n")
	d.Prints(bob, "in/n: a different file exists.*FILE_CONFLICT", "artifact", "copy", "out", "--to", "in")
	d.Prints(bob, "^in ", "artifact", "copy", "out", "--to", "in", "--if-exists", "overwrite")
	d.Prints(bob, "^1$", "file", "cat", "in/n")

	again := b.Sh(t, "rm -r in; "+strings.ReplaceAll(build, "out", "in")+"; rm in/.env").Id
	d.Prints(bob, "in was made by "+again, "artifact", "declare", "in")
	d.Prints(bob, "the bytes are the same", "artifact", "rerun", "in")
}

func TestChainKeepsEachEnvironmentAndImageWithOneID(t *testing.T) {
	t.Parallel()
	d := devtest.NewSingleIDDev(t, nil)
	m := d.MachinesOf(t, "ann")
	for _, version := range []string{"first", "second"} {
		m.Load("app", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, version)))
		d.Prints(m.Token, "^$", "sh", "--image", "app", `echo "$(</version)" >> seen`)
	}
	put(t, d, m.Token, "fixed/data", "3\n")
	d.Prints(m.Token, "^$", "sh", "chmod 555 fixed")
	d.Prints(m.Token, "", "env", "create", "--name", "science", "--language", "python")
	d.Prints(m.Token, "^$", "sh", "--env", "science", `python -c 'import sys; print(sys.prefix != sys.base_prefix)' >> seen`)
	d.Prints(m.Token, "^$", "sh", "stat -c %a fixed | cat - seen fixed/data > all")
	d.Prints(m.Token, "private", "artifact", "declare", "all")
	d.Prints(m.Token, "deleted", "image", "delete", "app")
	d.Prints(m.Token, "deleted", "env", "delete", "science")
	d.Prints(m.Token, "the bytes are the same\ncompared: all\nchecked: .*commands run: 5; taken as given: fixed/data\nnot fixed", "artifact", "rerun", "all", "--from-sources")
	d.Prints(m.Token, "the bytes are the same", "artifact", "rerun", "all", "--from-sources", "--skip", "1-5")
}

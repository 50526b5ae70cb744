package conda

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/suitetest"
)

// script stands for a command line: it notes its arguments and answers as the real
// ones are documented to, and "installs" what it is told by the test.
const script = `#!/bin/sh
if [ "$1" = --version ]; then echo 2.8.1; exit; fi
printf '%s\n' "$@" >>"$PLAIN/argv"
for a in "$@"; do case "$a" in *specs.txt|*explicit.txt) cat "$a" >>"$PLAIN/argv";; esac; done
if [ -e "$PLAIN/record" ]; then cp "$PLAIN/record" "$PLAIN/prefix/conda-meta/x-1.0-0.json"; touch "$PLAIN/prefix/there"; fi
if [ "$1" = remove ]; then rm "$PLAIN/prefix/conda-meta/x-1.0-0.json"; fi
cat "$PLAIN/says" 2>/dev/null
cat "$PLAIN/tells" >&2 2>/dev/null
exit "$(cat "$PLAIN/code")"
`

// drive runs the driver outside a sandbox.
func drive(t *testing.T, dir string, p plan) envmgr.StepResult {
	t.Helper()
	p.Prefix, p.Path = filepath.Join(dir, "prefix"), filepath.Join(dir, "tool")
	files, err := p.files()
	scratch := t.TempDir()
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(scratch, name), content, 0o600))
	}
	err = errors.Join(err, os.MkdirAll(p.Prefix, 0o700), os.WriteFile(p.Path, []byte(script), 0o755))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-I", filepath.Join(scratch, "driver.py"))
	cmd.Env = append(os.Environ(), "PLAIN="+dir)
	out, err := cmd.CombinedOutput()
	var result envmgr.StepResult
	left, readErr := os.ReadFile(filepath.Join(scratch, "result.json"))
	if err := errors.Join(err, readErr, json.Unmarshal(left, &result)); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return result
}

func write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

const done = `{"actions":{"LINK":[{"name":"x","version":"1.0"}],"PREFIX":"/opt/env"},"dry_run":false,"prefix":"/opt/env","success":true}`

// What is passed to the command lines: no text of the agent's, and nothing of the
// host's configuration.
func TestCommandLines(t *testing.T) {
	if _, err := os.Stat("/usr/bin/python3"); err != nil {
		suitetest.Require(t, "Python", err)
	}
	install := plan{Step: "make", Operation: "install", Language: envmgr.Python, Specs: []string{"x[version='>=1']"}, Names: []string{"x"}, Channels: []string{"https://a.example/c", "https://b.example/d"}}
	rebuild := plan{Step: "make", Operation: "rebuild", Language: envmgr.Python, Locked: []locked{{Name: "x", URL: "https://a.example/c/noarch/x-1.0-0.conda", SHA256: "00"}}}
	remove := plan{Step: "make", Operation: "uninstall", Language: envmgr.Python, Names: []string{"x"}}
	private := "--no-rc --no-env --root-prefix PREFIX/.skerry-cache "
	sources := "--override-channels --strict-channel-priority --channel https://a.example/c --channel https://b.example/d --file SCRATCH/specs.txt x[version='>=1']"
	explicit := "--file SCRATCH/explicit.txt @EXPLICIT https://a.example/c/noarch/x-1.0-0.conda#sha256:00"
	for name, c := range map[string]struct {
		tool string
		plan plan
		argv string
	}{
		"micromamba install": {"micromamba", install, "install --yes --json --prefix PREFIX " + private + "--lock-timeout 60 --no-pyc " + sources},
		"mamba install":      {"mamba", install, "install --yes --json --prefix PREFIX " + private + "--lock-timeout 60 --no-pyc " + sources},
		"conda install":      {"conda", install, "install --yes --json --prefix PREFIX " + sources},
		"conda rebuild":      {"conda", rebuild, "install --yes --json --prefix PREFIX " + explicit},
		"micromamba remove":  {"micromamba", remove, "remove --yes --json --prefix PREFIX " + private + "--force x"},
		"conda remove":       {"conda", remove, "remove --yes --json --prefix PREFIX --force x"},
	} {
		dir := t.TempDir()
		write(t, dir, map[string]string{"says": done, "code": "0"})
		record := `{"name":"x","version":"1.0","build":"0","files":["there"],"depends":[],"requested_spec":"x"}`
		if c.plan.Operation == "uninstall" {
			if err := os.MkdirAll(dir+"/prefix/conda-meta", 0o700); err != nil {
				t.Fatal(err)
			}
			write(t, dir+"/prefix/conda-meta", map[string]string{"x-1.0-0.json": record})
		} else {
			write(t, dir, map[string]string{"record": record})
		}
		c.plan.Tool = c.tool
		result := drive(t, dir, c.plan)
		argv, err := os.ReadFile(dir + "/argv")
		got := strings.ReplaceAll(strings.Join(strings.Fields(string(argv)), " "), dir+"/prefix", "PREFIX")
		for _, w := range strings.Fields(got) {
			if at, _, ok := strings.Cut(w, "/specs.txt"); ok {
				got = strings.ReplaceAll(got, at, "SCRATCH")
			} else if at, _, ok := strings.Cut(w, "/explicit.txt"); ok {
				got = strings.ReplaceAll(got, at, "SCRATCH")
			}
		}
		if err != nil || got != c.argv || len(result.Problems) > 0 || result.Tools[c.tool] != "2.8.1" {
			t.Errorf("%s: %v\n got %s\nwant %s\n%+v", name, err, got, c.argv, result)
		}
	}
}

// Success is what the answer, the exit code and the prefix say together.
func TestCommandAnswers(t *testing.T) {
	if _, err := os.Stat("/usr/bin/python3"); err != nil {
		suitetest.Require(t, "Python", err)
	}
	for name, c := range map[string]struct{ says, tells, code, want string }{
		"done":                    {says: done, code: "0"},
		"a script wrote before":   {says: "hello\n{\nx\n" + done, code: "0"},
		"nothing to do":           {says: `{"message":"All requested packages already installed","success":true}`, code: "0"},
		"no such package":         {says: `{"solver_problems":["unsupported request"],"success":false}`, tells: "error    libmamba Could not solve for environment specs\n    └─ nothere does not exist", code: "1", want: "nothere does not exist"},
		"conflict":                {says: `{"solver_problems":["package a requires b"],"success":false}`, code: "1", want: "package a requires b"},
		"success, but code 1":     {says: `{"success":true}`, tells: "error    libmamba permission denied", code: "1", want: "permission denied"},
		"interrupted, and code 0": {says: `{"success":false}`, code: "0", want: "did not say why"},
		"a driver crash":          {says: `{"log_history":[1]}`, code: "1", want: "the conda driver failed: AttributeError"},
		"nothing said":            {code: "1", want: "did not say why"},
		"no object":               {says: `[1]`, code: "0", want: "did not say why"},
	} {
		dir := t.TempDir()
		write(t, dir, map[string]string{"says": c.says, "tells": c.tells, "code": c.code})
		result := drive(t, dir, plan{Step: "make", Operation: "install", Language: envmgr.Python, Tool: "micromamba", Specs: []string{"x"}, Names: []string{"x"}})
		if (c.want == "") != (len(result.Problems) == 0) || c.want != "" && !strings.Contains(result.Problems[0].Detail, c.want) {
			t.Errorf("%s: %+v", name, result.Problems)
		}
	}
	// The check sees what is not there, whatever the tool said.
	dir := t.TempDir()
	write(t, dir, map[string]string{"code": "0"})
	result := drive(t, dir, plan{Step: "check", Operation: "install", Language: envmgr.Python, Tool: "micromamba", Specs: []string{"x"}, Names: []string{"x"}})
	if len(result.Problems) == 0 {
		t.Errorf("an empty prefix passes: %+v", result)
	}
}

// A shipped environment is looked at without any tool.
func TestShippedNeedsNoTool(t *testing.T) {
	m := New(Config{Python: "/no/python"})
	ship := &envmgr.Shipment{Packages: []envmgr.Package{{Manager: "conda", Name: "x", Version: "1.0", Build: "0"}, {Manager: "pip", Name: "y", Version: "2"}}}
	steps, err := m.Plan(context.Background(), envmgr.Environment{Manager: "conda"}, envmgr.Revision{Operation: envmgr.OpShip, Change: envmgr.Change{Ship: ship}}, nil)
	if err != nil || len(steps) != 1 || steps[0].Argv[0] != "sh" || string(steps[0].Files["records"]) != "x-1.0-0.json\n" {
		t.Errorf("%+v %v", steps, err)
	}
}

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func declare(names ...string) string {
	return "package p\nfunc Test" + strings.Join(names, "() {}\nfunc Test") + "() {}\n"
}

func enterModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	files["go.mod"] = "module m\n\ngo 1.26\n"
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func exampleIndex(t *testing.T) []*goPackage {
	t.Helper()
	var pools []string
	for i := range 2 * relatedEndToEnd {
		pools = append(pools, fmt.Sprint("PoolCase", i))
	}
	enterModule(t, map[string]string{
		"rules_test.go":                declare("Rules"),
		"cmd/d/d.go":                   `package p; import (_ "m/lib/instancefs"; _ "m/lib/pools")`,
		"lib/instancefs/start.go":      "package p",
		"lib/instancefs/a_test.go":     declare("Unit", "Main"),
		"lib/pools/plan.go":            "package p",
		"lib/fixture/f.go":             "package p",
		"lib/user/a_test.go":           `package p; import _ "m/lib/fixture"; func TestUser() {}`,
		"cas/gc.go":                    "package p",
		"cas/a_test.go":                declare("Collect", "Restore"),
		"e2e/instances/life_test.go":   declare("InstanceLifecycle", "InstanceWithPip"),
		"e2e/instances/files_test.go":  declare("Upload"),
		"e2e/instances/helper_test.go": "package p",
		"e2e/instances/load_test.go":   "//go:build long\n\n" + declare("InstanceLoad"),
		"e2e/pools/a_test.go":          declare(pools...),
		"e2e/cli/tutorial_test.go":     declare("Tutorial") + `const a, b = "../../docs/example.md", "../.."`,
		"e2e/cli/help_test.go":         declare("Help") + `const c, d = "example-help.md", "../../deploy/units"`,
	})
	all, err := index(nil, []string{"./..."})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func shortNames(s selection) string {
	var all []string
	for _, tests := range s {
		all = append(all, tests...)
	}
	slices.Sort(all)
	return strings.ReplaceAll(strings.Join(all, " "), "Test", "")
}

func TestQuickSelection(t *testing.T) {
	all := exampleIndex(t)
	for _, c := range []struct{ file, want, printed string }{
		{"docs/other.md", "Rules", "run .: all 1\n"},
		{"docs/example.md", "Rules Tutorial", "run e2e/cli: 1 of 2: TestTutorial\n"},
		{"docs/reference/example-help.md", "Help Rules", ""},
		{"deploy/units/a.service", "Help Rules", ""},
		{"lib/instancefs/start.go", "InstanceLifecycle Rules Unit Upload", "18 tests that depend on the change, in e2e/cli e2e/pools\n"},
		{"lib/instancefs/embedded/deleted.sh", "InstanceLifecycle Rules Unit Upload", ""},
		{"lib/instancefs/a_test.go", "Rules Unit", ""},
		{"lib/fixture/f.go", "Rules User", ""},
		{"lib/pools/plan.go", "PoolCase0 PoolCase1 PoolCase2 PoolCase3 PoolCase4 PoolCase5 PoolCase6 PoolCase7 Rules", "8 of 16"},
		{"cas/restoreclone.go", "Restore Rules", "change, in cas\n"},
		{"cas/unheard.go", "Collect Restore Rules", ""},
		{"e2e/instances/life_test.go", "InstanceLifecycle Rules", "bench: TestInstanceWithPip\n"},
		{"e2e/instances/load_test.go", "Rules", "bench: TestInstanceLoad\n"},
		{"e2e/instances/helper_test.go", "InstanceLifecycle Rules Upload", ""},
	} {
		plan := planQuick(all, []string{c.file}, regexp.MustCompile("Pip"))
		var out strings.Builder
		plan.print(&out)
		if got := shortNames(plan.chosen); got != c.want || !strings.Contains(out.String(), c.printed) {
			t.Errorf("%s selects %q, want %q and the text %q:\n%s", c.file, got, c.want, c.printed, &out)
		}
	}
}

func TestSelectionByName(t *testing.T) {
	all := exampleIndex(t)
	for name, want := range map[string]string{"TestPoolCase1": "PoolCase1", "Upload": "Upload", "Unit|Tut.*": "Tutorial Unit"} {
		chosen, err := selectNamed(all, name)
		if err != nil || shortNames(chosen) != want || len(chosen) != len(strings.Fields(want)) {
			t.Errorf("%s selects %v, %v", name, chosen, err)
		}
	}
	for name, want := range map[string]string{"Main": "matches no test", "lifecycle": "TestInstanceLifecycle in", "InstanceLoad": "TAGS=long", "(": "RUN: error parsing"} {
		if _, err := selectNamed(all, name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

func inRepository(t *testing.T, script string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	const prelude = "git init -q; commit() { git add -A; git -c user.name=a -c user.email=a@example.org commit -qm x; }; "
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", prelude+script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func TestChangedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, step := range []struct{ script, base, commit, want string }{
		{script: "mkdir -p d/sub; touch a d/b; commit", want: "a,d/b"},
		{script: "mv d/b d/sub; commit", want: "d/b,d/sub/b"},
		{script: "echo >a; touch staged 'né w'; git add staged", want: "a,staged,né w"},
		{base: "HEAD^", want: "a,d/b,d/sub/b,staged,né w"},
		{commit: "HEAD^", want: "a,d/sub/b"},
	} {
		inRepository(t, step.script)
		c, err := options{base: step.base, commit: step.commit}.change()
		if err != nil || strings.Join(c.files, ",") != step.want {
			t.Errorf("%+v: %q, %v", step, c.files, err)
		}
	}
	if _, err := currentChange("absent"); err == nil {
		t.Error("an unknown base is accepted")
	}
}

func TestSelectedRunsReportFailures(t *testing.T) {
	enterModule(t, map[string]string{"x_test.go": sample})
	inRepository(t, "commit")
	out := t.TempDir()
	for _, c := range []struct{ name, skip, linter, want string }{
		{name: "Skip/a", want: "<nil>"},
		{name: "Skip/z", want: "matches no subtest"},
		{skip: "Fail|Exit|Panic", linter: "false", want: "lint: exit status 1"},
		{skip: "Exit|Panic", linter: "true", want: "a test failed"},
	} {
		o := options{out: out, jobs: 1, name: c.name, skip: c.skip, linter: c.linter}
		run := o.runNamed
		if c.name == "" {
			run = o.runQuick
		}
		if err := run(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/tooltest"
)

func TestDeclarationsDecideWhereTestsRun(t *testing.T) {
	all := enterModule(t, map[string]string{
		"cas/a_test.go":      declare("Unit", "Crash slow", "Large norace", "WithR needs=r,renv"),
		"e2e/main_test.go":   declare("Main slow"),
		"e2e/a_test.go":      declare("Journey quick", "Fault", "Browser alone needs=chromium"),
		"e2e/load_test.go":   "//go:build long\n\n" + declare("Load"),
		"slurm/main_test.go": declare("Main needs=slurm", "Up", "SSH needs=sshd"),
	})
	for _, c := range []struct {
		options     options
		want, tools string
	}{
		{options{part: "quick"}, "Journey Large Unit", ""},
		{options{part: "slow"}, "Browser Crash Fault SSH Up WithR", "chromium r renv slurm sshd"},
		{options{race: true, skip: "SSH|Up|WithR"}, "Crash Fault Journey Unit", ""},
		{options{run: "^TestUp"}, "Up", "slurm"},
	} {
		tests, err := c.options.selectPart(all)
		check(t, err)
		tools := strings.Join(toolsOf(jobsOf(tests, false, newCoverage())...), " ")
		if got := shortNames(tests); got != c.want || tools != c.tools {
			t.Errorf("%+v selects %q and installs %q, want %q and %q", c.options, got, tools, c.want, c.tools)
		}
	}
	tests, err := selectNamed(all, "Journey|Fault|Browser")
	check(t, err)
	for _, j := range jobsOf(tests, false, newCoverage()) {
		if want := map[bool]string{true: "Browser", false: "Fault Journey"}[j.alone()]; shortNames(j.tests) != want {
			t.Errorf("a job has %q, want %q", shortNames(j.tests), want)
		}
	}
}

var badDeclarations = map[string]string{
	declare("A sloow"):         `TestA: unknown word "sloow"`,
	declare("A needs=r, renv"): "a comma and no space",
	declare("A "):              "declares nothing",
	"package p\n//skery:test slow\nfunc TestA() {}":     "misspelled",
	declare("A exempt=cold"):                            "exempt=cold lacks a reason",
	declare("A slow exempt=cold: "):                     "lacks a reason",
	declare("A exempt=warm: it is"):                     `unknown condition "warm"`,
	declare("A exempt=cold, restarted: it is"):          `unknown condition " restarted"`,
	declare("A needs=R"):                                `unknown tool "R"; use one of acl,`,
	declare("A quick needs=r"):                          "TestA: a quick test cannot",
	declare("Main needs=r", "A quick"):                  "TestA: a quick test cannot",
	"package p\n// skerry:test slow\nfunc TestA() {}":   "misspelled",
	"package p\n//skerry:slow\nfunc TestA() {}":         "misspelled",
	"package p\n//skerry:test slow\n\nfunc TestA() {}":  "belongs to no test",
	"package p\n//skerry:test slow\nfunc helper() {}":   "belongs to no test",
	"package p\nfunc TestA() {\n//skerry:test slow\n}":  "belongs to no test",
	"//skerry:test slow\npackage p\nfunc TestA() {\n}":  "belongs to no test",
	"package p\n//skerry:test slow\nfunc (x) TestA(){}": "belongs to no test",
}

func parsePackage(text string) (*goPackage, error) {
	f, err := parseSource("p/a_test.go", []byte(text))
	if err != nil {
		return nil, err
	}
	p := &goPackage{files: []*sourceFile{f}}
	return p, p.findTests()
}

func TestBadDeclarationsAreRefused(t *testing.T) {
	for text, want := range badDeclarations {
		if _, err := parsePackage(text); !strings.Contains(fmt.Sprint(err), want) || !strings.HasPrefix(err.Error(), "p/a_test.go: ") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func FuzzDeclaration(f *testing.F) {
	for text := range badDeclarations {
		f.Add(text)
	}
	f.Add(strings.ReplaceAll(declare("Main slow", "A quick norace", "B alone\tneeds=r,uv"), "\n", "\r\n"))
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parsePackage(text)
		if err != nil {
			return
		}
		for _, test := range p.tests {
			if !test.slow && (test.alone || len(test.needs) > 0) {
				t.Errorf("make test would run %+v", test.declaration)
			}
			if !test.behavesAs(test.definition) {
				t.Errorf("%s differs from itself", test.name)
			}
		}
	})
}

func TestSetupInstallsEveryDeclarableTool(t *testing.T) {
	out, _ := exec.Command("../scripts/setup.sh", "no-such-tool").CombinedOutput()
	_, list, _ := strings.Cut(string(out), "use one of: ")
	script, err := os.ReadFile("../scripts/setup.sh")
	check(t, err)
	_, all, _ := strings.Cut(string(script), "for_tools() {")
	all, _, _ = strings.Cut(all, ";")
	for tool := range maps.Keys(tooltest.Files) {
		if !slices.Contains(strings.Fields(list), tool) || !slices.Contains(strings.Fields(all), tool) {
			t.Errorf("deploy/scripts/setup.sh needs a function for_%s, and %[1]s in for_tools", tool)
		}
	}
}

// A package of end-to-end tests without the directive would put all its tests into make test.
func TestEndToEndTestsAreSlowByDefault(t *testing.T) {
	t.Chdir(repository)
	all, err := index(nil, []string{"./e2e/..."})
	check(t, err)
	for _, test := range testsOf(all, func(test *testCase) bool { return !test.slow && !test.quick }) {
		if !strings.HasPrefix(test.pkg.path, "e2e/internal/") {
			t.Errorf("%s is neither slow nor quick; put %s slow above the package's TestMain", test.id(), directive)
		}
	}
}

func TestSelectionByName(t *testing.T) {
	all := enterModule(t, map[string]string{
		"a/a_test.go":    declare("Main", "Pool1", "Pool10", "Upload", "InstanceLifecycle"),
		"a/load_test.go": "//go:build long\n\n" + declare("InstanceLoad"),
		"b/b_test.go":    declare("Unit"),
	})
	for name, want := range map[string]string{"TestPool1": "Pool1", "Upload": "Upload", "Unit|Up.*": "Unit Upload"} {
		if chosen, err := selectNamed(all, name); err != nil || shortNames(chosen) != want {
			t.Errorf("%s selects %v, %v", name, shortNames(chosen), err)
		}
	}
	for name, want := range map[string]string{"Main": "matches no test", "lifecycle": "TestInstanceLifecycle in", "InstanceLoad": "TAGS=long", "(": "RUN: error parsing"} {
		if _, err := selectNamed(all, name); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
)

var repository, _ = filepath.Abs("../..")

func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == guardCommand {
		os.Exit(guardMain(os.Args[2:]))
	}
	os.Exit(m.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// declare returns a file with empty tests. Words after a test's name become its directive.
func declare(tests ...string) string {
	text := "package p\nimport \"testing\"\n"
	for _, test := range tests {
		name, words, found := strings.Cut(test, " ")
		if found {
			text += "\n" + directive + " " + words
		}
		text += "\nfunc Test" + name + "(*testing.T) {}\n"
	}
	return text
}

func writeFiles(t *testing.T, files map[string]string) {
	t.Helper()
	for name, text := range files {
		check(t, os.MkdirAll(filepath.Dir(name), 0o755))
		check(t, os.WriteFile(name, []byte(text), 0o644))
	}
}

// enterModule changes to a new module, and returns its packages.
func enterModule(t *testing.T, files map[string]string) []*goPackage {
	t.Helper()
	t.Chdir(t.TempDir())
	files["go.mod"] = "module m\n\ngo 1.27\n"
	writeFiles(t, files)
	return indexModule(t)
}

func indexModule(t *testing.T) []*goPackage {
	t.Helper()
	all, err := index(nil, []string{"./..."})
	check(t, err)
	return all
}

func inRepository(t *testing.T, script string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	const prelude = "git init -q; commit() { git add -A; git -c user.name=a -c user.email=a@example.org commit -qm x; }; "
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", prelude+script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

func testOptions(t *testing.T) options {
	t.Helper()
	self, err := os.Executable()
	check(t, err)
	return options{out: t.TempDir(), self: self, jobs: 1, grace: time.Minute, packages: []string{"./..."}}
}

// isolatedOptions gives each test binary its own mount namespace, as make does for root.
func isolatedOptions(t *testing.T) options {
	t.Helper()
	o := testOptions(t)
	o.wrapper = filepath.Join(repository, "deploy/scripts/isolate.sh")
	suitetest.Require(t, "root, for a mount namespace", exec.Command(o.wrapper, "true").Run())
	return o
}

// runTests runs the tests whose names match, and returns the summary.
func runTests(t *testing.T, o options, all []*goPackage, pattern string) (summary string, passed bool) {
	t.Helper()
	tests, err := selectNamed(all, pattern)
	check(t, err)
	b, err := o.prepare(jobsOf(tests, o.race, newCoverage()))
	check(t, err)
	results, err := b.run()
	var out strings.Builder
	summarize(&out, results, 0)
	return out.String(), err == nil
}

func shortNames(tests []*testCase) string {
	var names []string
	for _, t := range tests {
		names = append(names, strings.TrimPrefix(t.name, "Test"))
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

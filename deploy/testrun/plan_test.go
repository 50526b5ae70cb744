package main

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const storeSource = `package store

const limit = 1

func open()      {}
func collect()   {}
func check() int { return limit }
`

// exampleModule enters a repository whose HEAD is recorded as landed.
func exampleModule(t *testing.T) *coverage {
	t.Helper()
	enterModule(t, map[string]string{
		"rules_test.go":         declare("Rules"),
		"store/store.go":        storeSource,
		"store/other.go":        "package store\nfunc other() {}",
		"store/a_test.go":       strings.Replace(declare("Unit", "Large norace", "Crash slow"), "package p", "package store", 1),
		"sandbox/a.go":          "package p\nfunc start() {}",
		"envmgr/a.go":           "package p\nfunc solve() {}",
		"e2e/x/main_test.go":    declare("Main slow", "Journey quick", "Collect", "Limit", "Other", "Plain", "Conda needs=rattler") + "func helper() {}",
		"e2e/x/load_test.go":    "//go:build long\n\n" + declare("Load"),
		"e2e/x/manual_test.go":  "package p\nconst page = \"../../docs/example.md\"\nfunc TestManual() { _ = page }\nfunc TestUnits() { _, _ = \"../../deploy/units\", \"*/*\" }",
		"deploy/testrun/record": "",
	})
	inRepository(t, "commit; mkdir .ci; git rev-parse HEAD >.ci/landed; commit")
	known := newCoverage()
	for _, line := range []string{
		"store TestCrash: store open", "e2e/x TestCollect: store open, store collect", "e2e/x TestLimit: store open, store check",
		"e2e/x TestOther: store open, store other, e2e/x helper", "e2e/x TestPlain: store open", "e2e/x TestConda: sandbox start",
		"e2e/x TestManual: e2e/x TestManual", "e2e/x TestUnits: e2e/x TestUnits",
	} {
		id, functions, _ := strings.Cut(line, ": ")
		known.add(recordedTest{id, 1000}, strings.Split(functions, ", "))
	}
	return known
}

func (p *plan) selected(reasons ...string) []*testCase {
	return testsOf(p.all, func(t *testCase) bool { return slices.Contains(reasons, p.reasons[t]) })
}

func TestSelectionForAChange(t *testing.T) {
	known := exampleModule(t)
	const storeUsers = "Collect Crash Limit Other Plain"
	for _, c := range []struct {
		script string
		// want has the tests that are selected for the change, and first the best of the related ones.
		want, first, raced, suites, printed string
	}{
		{script: "true"},
		{script: "sed -i 's|func open|// It opens.\\nfunc  open|' store/store.go; echo '// Doc.' >>sandbox/a.go"},
		{script: "sed -i /collect/d store/store.go; printf '\\nfunc collect() {}\\n' >>store/other.go"},
		{script: "sed -i '/collect/s/{}/{ open() }/' store/store.go", want: storeUsers + " Unit", first: "Collect", raced: "Crash Unit"},
		{script: "sed -i 's/limit = 1/limit = 2/' store/store.go", want: storeUsers + " Unit", first: "Limit", raced: "Crash Unit"},
		{script: "printf '\\nfunc added() {}\\n' >>store/other.go", want: storeUsers + " Unit", first: "Other", raced: "Crash Unit"},
		{script: "sed -i '/TestPlain/s/{}/{ helper() }/' e2e/x/main_test.go", want: "Plain"},
		{script: "sed -i '/func helper/s/{}/{ return }/' e2e/x/main_test.go", want: "Other", first: "Other"},
		{script: "sed -i /needs=rattler/d e2e/x/main_test.go", want: "Conda"},
		{script: "sed -i 's/{}/{ return }/' e2e/x/load_test.go", printed: "left out, changed but needs TAGS=long: e2e/x TestLoad\n"},
		{script: "mkdir docs; touch docs/example.md", want: "Manual"},
		{script: "mkdir docs; touch docs/other.md"},
		{script: "printf '\\nfunc TestNew() { _ = 1 }\\n' >>store/a_test.go", want: "Crash New Unit", raced: "Crash New Unit"},
		{script: "mkdir deploy/units; touch deploy/units/a.service", want: "Units"},
		{script: "sed -i 's/{}/{ return }/' sandbox/a.go", want: "Conda", first: "Conda", suites: "test-hosts vmtest test-site-calls", printed: "run: make vmtest\n"},
		{script: "mkdir e2e/site; touch e2e/site/run.sh", suites: "test-site-calls"},
		{script: "sed -i 's/{}/{ return }/' envmgr/a.go", want: "Conda"},
		{script: "mkdir -p internal/adapter/slurm; touch internal/adapter/slurm/job.sh", suites: "cross test-slurm"},
	} {
		inRepository(t, "git checkout -q .; git clean -qfd; "+c.script)
		p, err := options{plan: "ci"}.newPlan(indexModule(t), known)
		check(t, err)
		var out strings.Builder
		p.print(&out, true)
		var targets []string
		for _, s := range p.suites {
			targets = append(targets, s.target)
		}
		got := shortNames(p.selected(becauseChanged, becausePackage, becauseUnrecorded, becauseInstaller, becauseRelated))
		raced := shortNames(testsOf(p.all, func(t *testCase) bool { return p.reasons[t] != "" && p.races(t) }))
		if got != c.want || raced != c.raced || strings.Join(targets, " ") != c.suites || !strings.Contains(out.String(), c.printed) {
			t.Errorf("%+v selects %q, with the race detector %q:\n%s", c, got, raced, &out)
		}
		if c.first != "" && shortNames(related(p.all, p.edits, known)[:1]) != c.first {
			t.Errorf("%+v ranks %s first", c, shortNames(related(p.all, p.edits, known)[:1]))
		}
	}
}

func TestQuickSelection(t *testing.T) {
	known := exampleModule(t)
	for script, want := range map[string]string{
		"touch README.md": "Rules",
		"sed -i '/collect/s/{}/{ open() }/' store/store.go": "Collect Crash Large Limit Other Plain Rules Unit",
		"sed -i 's/{}/{ return }/' sandbox/a.go":            "Rules", // its only test needs a tool
	} {
		inRepository(t, "git checkout -q .; git clean -qfd; "+script)
		p, err := options{plan: "quick"}.newPlan(indexModule(t), known)
		check(t, err)
		if got := shortNames(p.selected(becauseChanged, becauseRules, becausePackage, becauseRelated, becauseRotation)); got != want || len(p.suites) > 0 {
			t.Errorf("%s selects %q, want %q", script, got, want)
		}
	}
}

func TestBaseAndRoundComeFromTheRepository(t *testing.T) {
	exampleModule(t)
	for _, step := range []struct {
		script, want string
		round        int
	}{
		{"touch a; commit; touch b; commit", ".ci/landed a b", 0},
		{"git rev-parse HEAD >.ci/landed", ".ci/landed", 1},
		{"commit; touch c; commit", ".ci/landed c", 1},
	} {
		inRepository(t, step.script)
		c, err := options{plan: "ci"}.change()
		check(t, err)
		if n, err := c.round(); strings.Join(c.files, " ") != step.want || n != step.round {
			t.Errorf("%+v: %q in round %d, %v", step, c.files, n, err)
		}
	}
	for _, text := range []string{"", "--all", "0123456789abcdef"} {
		check(t, os.WriteFile(landedFile, []byte(text), 0o644))
		if _, err := (options{plan: "ci"}).change(); !strings.Contains(fmt.Sprint(err), "write the hash of the last landed commit") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// randomPlan returns a plan for slow tests with random costs, some of which are changed or execute a changed function.
func randomPlan(t *rapid.T) (p *plan, changed map[*testCase]bool) {
	count := rapid.IntRange(1, 200).Draw(t, "tests")
	names := []string{"Main slow"}
	for i := range count {
		names = append(names, fmt.Sprint(i))
	}
	pkg, err := parsePackage(declare(names...) + "func helper() {}")
	if err != nil {
		t.Fatal(err)
	}
	pkg.path = "p"
	definitions := pkg.definitions()
	helper := definitions[len(definitions)-1]
	e := edits{definitions: []*definition{helper}}
	e.files = rapid.SliceOf(rapid.SampledFrom([]string{"sandbox/a.go", "deploy/package/a.sh", "internal/adapter/slurm/a.go"})).Draw(t, "files")
	known, changed := newCoverage(), map[*testCase]bool{}
	for _, test := range pkg.tests {
		kind := rapid.SampledFrom([]string{"changed", "unrecorded", "related", "unrelated"}).Draw(t, "kind")
		functions := map[string][]string{"related": {helper.id()}}[kind]
		if kind != "unrecorded" {
			known.add(recordedTest{test.id(), rapid.Int64Range(1, 120_000).Draw(t, "cost")}, functions)
		}
		if kind == "changed" {
			changed[test] = true
			e.definitions = append(e.definitions, test.definition)
		}
	}
	return emptyPlan([]*goPackage{pkg}, known, e), changed
}

func TestPlansKeepTheirBudget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p, changed := randomPlan(t)
		p.fillCI(rapid.IntRange(0, 1000).Draw(t, "round"))
		var total, forChanged, forSuites time.Duration
		for _, s := range p.suites {
			forSuites += s.cost
		}
		for test := range p.reasons {
			total += p.known.cost(test)
			if changed[test] {
				forChanged += p.known.cost(test)
			}
		}
		total += alwaysTime + forSuites
		typical := alwaysTime+forChanged+relatedTime+rotationTime <= typicalTime
		if total != p.spent || total > longestTime || typical && total > typicalTime+forSuites {
			t.Fatalf("the plan takes %v and reports %v; changed tests take %v, and suites %v", total, p.spent, forChanged, forSuites)
		}
		for _, test := range p.all[0].tests {
			cost, selected := p.known.cost(test), p.reasons[test] != ""
			if selected == (p.omitted[test] != "") {
				t.Fatalf("%s must be either selected or reported as left out", test.name)
			}
			if !selected && (total+cost <= typicalTime || changed[test] && alwaysTime+forChanged+cost+relatedTime+rotationTime <= longestTime) {
				t.Fatalf("%s is left out although it fits", test.name)
			}
		}
	})
}

func TestRotationReachesEveryTest(t *testing.T) {
	var names []string
	for i := range 800 {
		names = append(names, fmt.Sprint(i))
	}
	pkg, err := parsePackage(declare(names...))
	check(t, err)
	for share, rounds := range map[int]int{2: 3, 4: 5, 10: 13} {
		for first := range 10 {
			seen := map[*testCase]bool{}
			for round := first; round < first+rounds; round++ {
				for _, test := range rotation(pkg.tests, round)[:len(names)/share] {
					seen[test] = true
				}
			}
			if len(seen) != len(names) {
				t.Errorf("with a share of 1/%d, %d rounds from %d reach only %d tests", share, rounds, first, len(seen))
			}
		}
	}
}

func TestTablesNameExistingPathsAndTargets(t *testing.T) {
	t.Chdir(repository)
	makefile, err := os.ReadFile("Makefile")
	check(t, err)
	paths := slices.Clone(installerPaths)
	for started, starter := range starters {
		paths = append(paths, started, starter)
	}
	for _, s := range suites {
		paths = append(paths, s.paths...)
		if !strings.Contains(string(makefile), "\n"+s.target+":") {
			t.Errorf("the Makefile has no target %s", s.target)
		}
	}
	for _, name := range paths {
		if _, err := os.Stat(path.Clean(name)); err != nil {
			t.Error(err)
		}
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

//skerry:test slow
func TestSelectedRunsReportFailures(t *testing.T) {
	passing, _, _ := strings.Cut(sample, "func TestFail")
	enterModule(t, map[string]string{"x_test.go": sample})
	inRepository(t, "commit")
	o := testOptions(t)
	for _, c := range []struct{ source, name, linter, want string }{
		{source: sample, name: "Skip/a", want: "<nil>"},
		{source: sample, name: "Skip/z", want: "matches no subtest"},
		{source: passing + "var _ = os.Args", linter: "false", want: "lint: exit status 1"},
		{source: sample, linter: "true", want: "a test failed"},
	} {
		writeFiles(t, map[string]string{"x_test.go": c.source})
		o.name, o.linter, o.plan = c.name, c.linter, ""
		if c.name == "" {
			o.plan = "quick"
		}
		if err := o.main(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

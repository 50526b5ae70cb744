// Command testrun selects and runs the tests of Go packages for make. Each test's declaration
// says whether it is slow and which tools it needs; see docs/develop/testing.md.
//
// Unlike go test, it keeps the test binaries, so that a later run links only those that changed.
// It fails a package that leaves a process or mount behind. It prints each package as it
// finishes, and then the skipped, slowest and failed tests.
//
// Usage: testrun [flags] PACKAGE...
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

type options struct {
	// How tests are built and run.
	out, cache, tags, overlay string
	self, wrapper, setup      string
	parallel, label           string
	jobs                      int
	race                      bool
	timeout, grace            time.Duration
	ci                        ciRun

	// Which tests run.
	packages              []string
	part, run, skip, name string
	condition             string
	plan, base, commit    string
	linter                string
	dry, listSuites       bool
	// programs has the packages that -record builds. It is empty without that flag.
	programs []string
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == guardCommand {
		os.Exit(guardMain(os.Args[2:]))
	}
	log.SetFlags(0)
	o, err := parseFlags()
	if err == nil {
		err = o.main()
	}
	if err != nil {
		log.Fatal("testrun: ", err)
	}
}

func parseFlags() (o options, err error) {
	flag.StringVar(&o.out, "o", "bin/tests", "directory for the test binaries and the results")
	flag.IntVar(&o.jobs, "p", 4, "packages that run concurrently")
	flag.StringVar(&o.tags, "tags", "", "build tags")
	flag.BoolVar(&o.race, "race", false, "use the race detector")
	flag.StringVar(&o.wrapper, "exec", "", "program that starts each test binary in a mount namespace of its own")
	flag.StringVar(&o.setup, "setup", "", "program that installs the tools which the tests declare")
	flag.StringVar(&o.parallel, "parallel", "", "as in go test")
	flag.DurationVar(&o.timeout, "timeout", 0, "as in go test")
	flag.DurationVar(&o.grace, "grace", 30*time.Second, "time in which a package's processes must exit after its tests")
	flag.StringVar(&o.label, "label", "test", "save the results as BINARY.LABEL.json")
	flag.StringVar(&o.part, "part", "", "run only these tests: quick, slow, or away for those that CI runs under that condition")
	flag.StringVar(&o.run, "run", "", "run only the tests that match this regular expression")
	flag.StringVar(&o.skip, "skip", "", "leave out the tests that match this regular expression")
	flag.StringVar(&o.name, "name", "", "run only this test, or TEST/SUBTEST")
	flag.StringVar(&o.condition, "condition", "", "run the end-to-end tests among the selected under this condition")
	flag.StringVar(&o.plan, "plan", "", "select tests for a change: quick for the uncommitted one or the last commit, ci for all since "+landedFile)
	flag.StringVar(&o.base, "base", "", "with -plan: take all changes since this revision")
	flag.StringVar(&o.commit, "commit", "", "with -plan: take the files of this commit")
	flag.StringVar(&o.linter, "lint", "", "with -plan: program that checks the changed files while the tests run")
	flag.BoolVar(&o.dry, "n", false, "with -plan: only list the selection")
	flag.BoolVar(&o.listSuites, "suites", false, "with -plan: only print the make targets of the selected suites")
	programs := flag.String("record", "", "record the slow tests in "+coverageFile+", with the programs in these packages")
	flag.Parse()
	o.packages, o.programs = flag.Args(), strings.Fields(*programs)
	if cache, err := os.UserCacheDir(); err == nil {
		o.cache = filepath.Join(cache, "skerry", "tests")
	}
	if o.self, err = os.Executable(); err != nil {
		return o, err
	}
	o.ci, err = takeCIRun()
	return o, err
}

func (o options) main() error {
	all, err := index(o.buildFlags(false), o.packages)
	if err != nil {
		return err
	}
	known, err := loadCoverage(coverageFile)
	if err != nil {
		return err
	}
	switch {
	case len(o.programs) > 0:
		return o.runRecord(all, known)
	case o.plan != "":
		return o.runPlan(all, known)
	case o.name != "":
		return o.runNamed(all, known)
	}
	return o.runPart(all, known)
}

func (o options) prepareTests(tests []*testCase, known *coverage) (*batch, error) {
	jobs, tallies, err := o.jobsFor(tests, known)
	if err != nil {
		return nil, err
	}
	// The tests of a long suite have no recorded cost, and its target sets their timeout.
	if o.tags == "" {
		jobs = split(jobs, known)
	}
	return o.prepare(jobs, tallies...)
}

func (o options) runPart(all []*goPackage, known *coverage) error {
	tests, err := o.selectPart(all)
	if err != nil {
		return err
	}
	b, err := o.prepareTests(tests, known)
	if err != nil {
		return err
	}
	_, err = b.run()
	return err
}

func (o options) runNamed(all []*goPackage, known *coverage) error {
	name, _, _ := strings.Cut(o.name, "/")
	tests, err := selectNamed(all, name)
	if err != nil {
		return err
	}
	b, err := o.prepareTests(tests, known)
	if err != nil {
		return err
	}
	b.subtests = strings.TrimPrefix(o.name, name)
	results, err := b.run()
	if err == nil && !ranSubtest(results, o.name) {
		return fmt.Errorf("RUN=%s matches no subtest; RUN=%s runs all", o.name, name)
	}
	return err
}

func (o options) runPlan(all []*goPackage, known *coverage) error {
	p, err := o.newPlan(all, known)
	if err != nil {
		return err
	}
	if o.listSuites {
		for _, s := range p.suites {
			fmt.Println(s.target)
		}
		return nil
	}
	p.print(os.Stdout, o.dry)
	if o.dry {
		return nil
	}
	// The linter starts after the build, so that nothing is compiled twice.
	jobs, tallies := p.jobs()
	b, err := o.prepare(jobs, tallies...)
	if err != nil {
		return err
	}
	linted := make(chan error)
	go func() { linted <- o.lint(p.change.files) }()
	_, err = b.run()
	return errors.Join(err, <-linted)
}

func (o options) lint(files []string) error {
	if o.linter == "" || len(files) == 0 {
		return nil
	}
	began := time.Now()
	out, err := exec.Command(o.linter, files...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("lint: %w\n%s", err, out)
	}
	fmt.Printf("ok   %-44s %5.1f s\n", "lint", time.Since(began).Seconds())
	return nil
}

// Command testrun runs the tests of Go packages for make. Unlike go test, it keeps the
// test binaries, so that a later run links only those that changed. It prints each
// package as it finishes, and then the skipped, slowest and failed tests.
//
// Usage: testrun [flags] PACKAGE... Packages start in the order of the arguments.
// With -part, -name or -quick, it selects tests from the source and builds only their packages.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"
)

type options struct {
	out, tags, wrapper         string
	run, skip, parallel        string
	timeout                    time.Duration
	ci                         ciRun
	name, base, commit, linter string
	part, label                string
	jobs                       int
	race, quick, dry           bool
	packages                   []string
}

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.out, "o", "bin/tests", "directory for the test binaries and the results")
	flag.IntVar(&o.jobs, "p", 4, "packages that run concurrently")
	flag.StringVar(&o.tags, "tags", "", "build tags")
	flag.BoolVar(&o.race, "race", false, "use the race detector")
	flag.StringVar(&o.wrapper, "exec", "", "program that starts each test binary")
	for name, value := range map[string]*string{"run": &o.run, "skip": &o.skip, "parallel": &o.parallel} {
		flag.StringVar(value, name, "", "as in go test")
	}
	flag.DurationVar(&o.timeout, "timeout", 0, "as in go test")
	flag.StringVar(&o.label, "label", "", "save the results as BINARY.LABEL.json")
	flag.StringVar(&o.part, "part", "", "run these parts of split.txt, separated by commas: short, rest or slow")
	flag.StringVar(&o.name, "name", "", "run only this test, or TEST/SUBTEST")
	flag.BoolVar(&o.quick, "quick", false, "run the tests closest to the uncommitted changes, or else to the last commit")
	flag.StringVar(&o.base, "base", "", "with -quick: take all changes since this revision")
	flag.StringVar(&o.commit, "commit", "", "with -quick: take the files of this commit")
	flag.StringVar(&o.linter, "lint", "", "with -quick: program that checks the changed files while the tests run")
	flag.BoolVar(&o.dry, "n", false, "with -quick: only print the selection")
	flag.Parse()
	o.packages = flag.Args()
	var err error
	if o.ci, err = takeCIRun(); err != nil {
		log.Fatal("testrun: ", err)
	}

	run := o.runAll
	if o.quick {
		run = o.runQuick
	} else if o.name != "" {
		run = o.runNamed
	} else if o.part != "" {
		run = o.runPart
	}
	if err := run(); err != nil {
		log.Fatal("testrun: ", err)
	}
}

func (o options) runAll() error {
	s, err := o.build(o.packages)
	if err != nil {
		return err
	}
	_, err = s.test(func(string) string { return o.run })
	return err
}

func (o options) runPart() error {
	rules, err := parseSplit(splitText)
	if err != nil {
		return err
	}
	skip, err := regexp.Compile(cmp.Or(o.skip, "^$"))
	if err != nil {
		return fmt.Errorf("-skip: %w", err)
	}
	run, err := regexp.Compile(o.run)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	all, err := index(append(o.buildFlags(), "-find"), o.packages)
	if err != nil {
		return err
	}
	chosen := rules.choose(all, strings.Split(o.part, ","), func(test string) bool { return run.MatchString(test) && !skip.MatchString(test) })
	if len(chosen) == 0 {
		return fmt.Errorf("these packages have no test in the part %q", o.part)
	}
	s, err := o.build(chosen.inOrder(all))
	if err != nil {
		return err
	}
	_, err = s.test(chosen.pattern)
	return err
}

func (o options) runNamed() error {
	all, err := index(o.buildFlags(), o.packages)
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(o.name, "/")
	chosen, err := selectNamed(all, name)
	if err != nil {
		return err
	}
	s, err := o.build(chosen.packages())
	if err != nil {
		return err
	}
	subtest := strings.TrimPrefix(o.name, name)
	results, err := s.test(func(importPath string) string { return chosen.pattern(importPath) + subtest })
	if err == nil && !ranSubtest(results, o.name) {
		return fmt.Errorf("RUN=%s matches no subtest; RUN=%s runs all", o.name, name)
	}
	return err
}

func (o options) runQuick() error {
	c, err := o.change()
	if err != nil {
		return err
	}
	skip, err := regexp.Compile(cmp.Or(o.skip, "^$"))
	if err != nil {
		return fmt.Errorf("-skip: %w", err)
	}
	all, err := index(o.buildFlags(), o.packages)
	if err != nil {
		return err
	}
	plan := planQuick(all, c.files, skip)
	fmt.Printf("%s: %s\n", c.title, strings.Join(c.files, " "))
	plan.print(os.Stdout)
	if o.dry {
		return nil
	}
	// The linter starts after the build, so that nothing is compiled twice.
	s, err := o.build(plan.chosen.packages())
	if err != nil {
		return err
	}
	linted := make(chan error)
	go func() { linted <- o.lint(c.files) }()
	_, err = s.test(plan.chosen.pattern)
	return errors.Join(err, <-linted)
}

func (o options) change() (change, error) {
	if o.commit != "" {
		return commitChange(o.commit)
	}
	return currentChange(o.base)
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

// buildFlags has the tag of make build. Without it, all that imports gRPC would be compiled again.
func (o options) buildFlags() []string {
	return []string{"-tags=grpcnotrace," + o.tags, fmt.Sprint("-race=", o.race)}
}

// variant names the directory of the binaries. Targets with the same build flags share it.
func (o options) variant() string {
	name := cmp.Or(o.tags, "default")
	if o.race {
		name += "-race"
	}
	return name
}

// suite is a set of test binaries that are ready to run.
type suite struct {
	options
	binaries []binary
	began    time.Time
}

func (o options) build(packages []string) (suite, error) {
	began := time.Now()
	dir, err := filepath.Abs(filepath.Join(o.out, o.variant()))
	if err != nil {
		return suite{}, err
	}
	binaries, err := build(dir, o.buildFlags(), packages)
	if err != nil {
		return suite{}, err
	}
	fmt.Printf("built %d test binaries in %.0f s\n", len(binaries), time.Since(began).Seconds())
	return suite{o, binaries, began}, nil
}

// test runs the tests that match each package's pattern.
func (s suite) test(pattern func(importPath string) string) ([]*result, error) {
	var results []*result
	var mu sync.Mutex
	var running sync.WaitGroup
	slots := make(chan struct{}, s.jobs)
	for _, b := range s.binaries {
		args := []string{"-test.v=test2json", "-test.paniconexit0"}
		for name, value := range map[string]string{"run": pattern(b.importPath), "skip": s.skip, "parallel": s.parallel} {
			if value != "" {
				args = append(args, "-test."+name+"="+value)
			}
		}
		if s.label != "" {
			b.results = b.file + "." + s.label + ".json"
		}
		slots <- struct{}{}
		args = append(args, "-test.timeout="+s.ci.timeout(s.timeout).String())
		running.Go(func() {
			r := b.run(s.wrapper, args)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			results = append(results, r)
			r.print(os.Stdout)
			if err := s.ci.record(r); err != nil {
				log.Print("testrun: ", err)
			}
		})
	}
	running.Wait()
	if seed := os.Getenv("SKERRY_SAMPLE"); seed != "" {
		fmt.Printf("\nSAMPLE=%s repeats this sample of crash points and backends; SAMPLE= runs all\n", seed)
	}
	if !summarize(os.Stdout, results, time.Since(s.began)) {
		return results, errors.New("a test failed, or none ran")
	}
	return results, nil
}

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// runRecord adds the slow tests that coverageFile lacks, each from a run of its own.
// With -name, it replaces the records of those tests.
func (o options) runRecord(all []*goPackage, known *coverage) error {
	if o.wrapper == "" {
		return errors.New("recording needs a mount namespace for each test; run it as root")
	}
	slow := testsOf(all, isSlow)
	tests := slices.DeleteFunc(slices.Clone(slow), known.has)
	if o.name != "" {
		named, err := selectNamed(all, o.name)
		if err != nil {
			return err
		}
		tests = slices.DeleteFunc(named, func(t *testCase) bool { return !t.slow })
	}
	r := recorder{coverage: known.restrictedTo(slices.DeleteFunc(slices.Clone(slow), func(t *testCase) bool { return slices.Contains(tests, t) }))}
	if len(tests) == 0 {
		fmt.Println("no slow test lacks a record")
		return r.coverage.save(coverageFile)
	}
	// The guard mounts the directory of hitsFile here.
	if err := os.MkdirAll(filepath.Dir(hitsFile), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("/var/tmp", "skerry-coverage-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if r.source, err = instrument(all, dir); err != nil {
		return err
	}
	o.overlay = r.source.overlay
	if err := o.buildPrograms(); err != nil {
		return err
	}
	var jobs []*job
	for i, t := range tests {
		jobs = append(jobs, &job{tests: []*testCase{t}, hits: filepath.Join(dir, fmt.Sprint(i, ".hits"))})
	}
	s, err := o.prepare(jobs)
	if err != nil {
		return err
	}
	s.finished = r.add
	_, err = s.run()
	return errors.Join(err, r.coverage.restrictedTo(slow).save(coverageFile))
}

// buildPrograms builds the instrumented programs, and makes the tests use them.
func (o options) buildPrograms() error {
	bin, err := filepath.Abs(filepath.Join(o.out, "programs"))
	if err != nil {
		return err
	}
	args := slices.Concat([]string{"build", "-o", bin + "/"}, linkFlags, o.buildFlags(false), o.programs)
	if err := goCommand(args...).Run(); err != nil {
		return fmt.Errorf("build the programs: %w", err)
	}
	return os.Setenv("SKERRY_BIN", bin)
}

type recorder struct {
	coverage *coverage
	source   *instrumentation
}

// add records a test that passed. It saves the file now and then, so that an interrupted run can continue.
func (r recorder) add(j *job, outcome *result) error {
	const saveEvery = 20
	if outcome.failed() {
		return nil
	}
	functions, err := r.source.executed(j.hits)
	if err != nil {
		return err
	}
	t := j.tests[0]
	r.coverage.add(recordedTest{t.id(), costOf(t, outcome).Milliseconds()}, functions)
	if len(r.coverage.Tests)%saveEvery != 0 {
		return nil
	}
	return r.coverage.save(coverageFile)
}

// costOf estimates how much a test lengthens a run on two cores. A test that mostly
// waits overlaps with about seven others.
func costOf(t *testCase, r *result) time.Duration {
	const cores, concurrentTests = 2, 8
	if t.alone {
		return r.wall
	}
	return max(r.cpu/cores, r.wall/concurrentTests)
}

package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// batch is a set of jobs whose tools are installed and whose binaries are linked.
type batch struct {
	options
	queue []*job
	began time.Time
	// subtests is appended to each job's pattern.
	subtests string
	// tallies has one for each condition of the jobs.
	tallies []*tally
	// finished is called for one job at a time, if it is set.
	finished func(*job, *result) error
}

func (o options) prepare(jobs []*job, tallies ...*tally) (*batch, error) {
	if len(jobs) == 0 {
		return nil, errors.New("no test is selected")
	}
	if err := o.install(toolsOf(jobs...)); err != nil {
		return nil, err
	}
	began := time.Now()
	for _, race := range []bool{false, true} {
		if err := o.build(slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return j.race != race })); err != nil {
			return nil, err
		}
	}
	fmt.Printf("built the test binaries in %.0f s\n", time.Since(began).Seconds())
	return &batch{options: o, queue: jobs, tallies: tallies, began: began}, nil
}

func (o options) install(tools []string) error {
	if o.setup == "" {
		return nil
	}
	cmd := exec.Command(o.setup, append([]string{"test"}, tools...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", cmd, err)
	}
	return nil
}

// run runs the jobs concurrently, and then those that must run alone.
func (b *batch) run() (results []*result, err error) {
	var mu sync.Mutex
	for _, alone := range []bool{false, true} {
		var running sync.WaitGroup
		slots := make(chan struct{}, b.jobs)
		if alone {
			slots = make(chan struct{}, 1)
		}
		for _, j := range b.queue {
			if j.alone() != alone {
				continue
			}
			slots <- struct{}{}
			running.Go(func() {
				r := b.runJob(j)
				<-slots
				mu.Lock()
				defer mu.Unlock()
				results = append(results, r)
				err = errors.Join(err, b.report(j, r))
			})
		}
		running.Wait()
	}
	if seed := os.Getenv("SKERRY_SAMPLE"); seed != "" {
		fmt.Printf("\nSAMPLE=%s repeats this sample of crash points and backends; SAMPLE= runs all\n", seed)
	}
	if !summarize(os.Stdout, results, time.Since(b.began)) {
		err = errors.Join(err, errors.New("a test failed, or none ran"))
	}
	for _, counts := range b.tallies {
		counts.print(os.Stdout)
		err = errors.Join(err, counts.verify())
	}
	return results, err
}

func (b *batch) report(j *job, r *result) error {
	r.print(os.Stdout)
	for _, counts := range b.tallies {
		if counts.condition == j.condition {
			counts.add(r)
		}
	}
	err := b.ci.record(r)
	if b.finished != nil {
		err = errors.Join(err, b.finished(j, r))
	}
	return err
}

// runJob saves the events beside the binary, in the format of go test -json.
func (b *batch) runJob(j *job) *result {
	cmd := exec.Command(j.binary.test2json, slices.Concat([]string{"-t", "-p", j.pkg().ImportPath}, b.command(j))...)
	cmd.Dir, cmd.Env, cmd.Stderr = j.pkg().Dir, j.environment(b.checksTools()), os.Stderr
	began := time.Now()
	events, err := cmd.Output()
	r := parse(j.title(), events)
	r.wall = time.Since(began)
	name := append([]string{filepath.Base(j.binary.file), b.label}, strings.Fields(j.title())[1:]...)
	file := filepath.Join(filepath.Dir(j.binary.file), strings.Join(name, ".")+".json")
	r.err = errors.Join(r.err, err, os.WriteFile(file, events, 0o644))
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

// checksTools is false with build tags, because a long suite installs the tools of its tests itself.
func (o options) checksTools() bool { return o.tags == "" }

// command returns the arguments that start a job's binary under the wrapper and the guard.
func (b *batch) command(j *job) []string {
	argv := []string{b.self, guardCommand, "-grace=" + b.grace.String(), "-hits=" + j.hits}
	if b.wrapper != "" {
		argv = slices.Concat([]string{b.wrapper}, argv,
			[]string{"-isolated", fmt.Sprint("-hide=", b.checksTools()), "-tools=" + strings.Join(toolsOf(j), ",")})
	}
	argv = append(argv, j.binary.file, "-test.v=test2json", "-test.paniconexit0",
		"-test.run="+j.pattern()+b.subtests, "-test.timeout="+b.ci.timeout(b.timeout).String())
	if b.parallel != "" {
		argv = append(argv, "-test.parallel="+b.parallel)
	}
	return argv
}

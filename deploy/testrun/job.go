package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/testkit/condition"
	"skerry.internal/internal/testkit/tooltest"
)

// job is one run of a package's test binary.
type job struct {
	tests []*testCase
	race  bool
	// condition is empty in an ordinary run.
	condition string
	// hits is the file for the marks of instrumented programs, or empty.
	hits string

	binary binary // set by prepare
}

// jobsOf groups tests by package, except those that run alone. The longest jobs come first.
func jobsOf(tests []*testCase, race bool, known *coverage) (jobs []*job) {
	shared := map[*goPackage]*job{}
	for _, t := range tests {
		j := shared[t.pkg]
		if j == nil || t.alone {
			j = &job{race: race}
			jobs = append(jobs, j)
		}
		if !t.alone {
			shared[t.pkg] = j
		}
		j.tests = append(j.tests, t)
	}
	sortByCost(jobs, known)
	return jobs
}

func sortByCost(jobs []*job, known *coverage) {
	costs := map[*job]time.Duration{}
	for _, j := range jobs {
		for _, t := range j.tests {
			costs[j] += known.cost(t)
		}
	}
	slices.SortStableFunc(jobs, func(a, b *job) int { return cmp.Compare(costs[b], costs[a]) })
}

func (j *job) pkg() *goPackage { return j.tests[0].pkg }

func (j *job) alone() bool { return j.tests[0].alone }

// title names the job in the output.
func (j *job) title() string {
	title := j.pkg().path
	if j.alone() || j.hits != "" {
		title += " " + j.tests[0].name
	}
	if j.race {
		title += " (race)"
	}
	if j.condition != "" {
		title += " (" + j.condition + ")"
	}
	return title
}

// pattern returns a value for -test.run.
func (j *job) pattern() string {
	var names []string
	for _, t := range j.tests {
		names = append(names, t.name)
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// environment returns the variables of the job's binary.
func (j *job) environment(checkTools bool) []string {
	// By default, each program with the race detector sleeps for a second when it exits.
	env := append(os.Environ(), "GORACE=atexit_sleep_ms=0 "+os.Getenv("GORACE"), condition.Env+"="+j.condition)
	if !checkTools {
		return env
	}
	var declared []string
	for _, t := range j.tests {
		for _, tool := range t.needs {
			declared = append(declared, t.name+":"+tool)
		}
	}
	return append(env, fmt.Sprint(tooltest.DeclaredEnv, "=", strings.Join(declared, " ")))
}

// toolsOf returns the tools that the jobs' tests declare.
func toolsOf(jobs ...*job) (tools []string) {
	for _, j := range jobs {
		for _, t := range j.tests {
			tools = append(tools, t.needs...)
		}
	}
	slices.Sort(tools)
	return slices.Compact(tools)
}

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
	// part counts from 1 among the jobs into which split has divided one. It is 0 in an undivided job.
	part int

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

// partCost limits the estimated cost of a job with several tests. The estimate assumes that tests overlap.
// Tests that run in sequence, beside other jobs on a slow machine, take many times as long, and must
// still end well before the timeout, because their waits get shorter as it approaches.
const partCost = time.Minute

// split divides the jobs that cost more than partCost. Each part has its own process and timeout,
// so a package's number of tests does not decide whether they finish. The longest jobs come first.
func split(jobs []*job, known *coverage) (all []*job) {
	for _, whole := range jobs {
		var parts []*job
		var spent time.Duration
		for _, t := range whole.tests {
			cost := whole.cost(t, known)
			if len(parts) == 0 || spent+cost > partCost {
				part := *whole
				part.tests = nil
				part.part = len(parts) + 1
				parts = append(parts, &part)
				spent = 0
			}
			last := parts[len(parts)-1]
			last.tests = append(last.tests, t)
			spent += cost
		}
		if len(parts) == 1 {
			parts[0] = whole
		}
		all = append(all, parts...)
	}
	sortByCost(all, known)
	return all
}

// cost estimates how much a test lengthens the job.
func (j *job) cost(t *testCase, known *coverage) time.Duration {
	cost := known.cost(t)
	if j.race {
		cost *= raceFactor
	}
	if j.condition != "" {
		cost += conditionCost
	}
	return cost
}

func sortByCost(jobs []*job, known *coverage) {
	costs := map[*job]time.Duration{}
	for _, j := range jobs {
		for _, t := range j.tests {
			costs[j] += j.cost(t, known)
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
	if j.part > 0 {
		title += fmt.Sprintf(" (part %d)", j.part)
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

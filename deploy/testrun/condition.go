package main

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/testkit/condition"
)

// exemptWord starts the part of a directive that names conditions. The rest of the line is the reason.
const exemptWord = "exempt="

// exempt reads "CONDITION,CONDITION: REASON".
func (d *declaration) exempt(text string) error {
	names, reason, _ := strings.Cut(text, ":")
	if strings.TrimSpace(reason) == "" {
		return fmt.Errorf("%s%s lacks a reason; write %s%s: REASON, and say what about the test keeps the condition from applying", exemptWord, names, exemptWord, condition.Cold)
	}
	for name := range strings.SplitSeq(names, ",") {
		if err := checkCondition(name); err != nil {
			return fmt.Errorf("exempt: %w", err)
		}
		d.exemptions = append(d.exemptions, name)
	}
	return nil
}

func checkCondition(name string) error {
	if !slices.Contains(condition.All, name) {
		return fmt.Errorf("unknown condition %q; use one of %s", name, strings.Join(condition.All, ", "))
	}
	return nil
}

// isEndToEnd reports whether conditions concern a test.
func isEndToEnd(t *testCase) bool { return path.Dir(t.pkg.path) == "e2e" }

func (t *testCase) runsUnder(name string) bool {
	return isEndToEnd(t) && !slices.Contains(t.exemptions, name)
}

// awayTests is what CI and make test-away run under the condition away. An entry is a package, or a package and
// one of its tests. Most other tests are about what happens on a particular runner.
var awayTests = []string{
	conditionTests, "e2e/cli", "e2e/executions", "e2e/tools", "e2e/workspaces",

	// These have an instance that mounts a workspace or an environment.
	"e2e/hostports TestI12HostPortsOutliveTheDaemon",
	"e2e/instances TestAnInstanceDoesNotDependOnEarlierCommands",
	"e2e/instances TestAnInstanceKeepsItsWorkspaceFromMoving",
	"e2e/instances TestDeletingAWorkspaceStopsItsInstancesAndSaysWhy",
	"e2e/instances TestI10AnAgentCannotTakeAllOfInotify",
	"e2e/instances TestI3MainProcessRunsOnceThroughCrashes",
	"e2e/instances TestInstanceMountsAnEnvironment",
	"e2e/instances TestInstanceMountsTheWorkspaceAndAVolume",
	"e2e/instances TestInstanceMovesToTheLatestRevision",
	"e2e/instances TestInstanceOfAnOrdinaryUser",
	"e2e/instances TestMainProcess",
	"e2e/instances TestMainProcessAndHealthWithOneID",
	"e2e/instances TestPipEnvironmentIsRefusedInAnImageWithAnotherPython",
	"e2e/instances TestPoolStartsAPilotForInstances",
	"e2e/networks TestI12ALeaseThatGivesUpWithoutTheDaemonIsMarked",
	"e2e/networks TestI12RequestsThatFailWithoutTheDaemonAreMarked",
	"e2e/recovery TestI11DrainMovesInstancesAndNamedImages",

	// These rerun an artifact's recipe.
	"e2e/devices TestRerunGetsItsDevices",
	"e2e/recovery TestI11ChainSurvivesItsEnvironmentsAndItsRunner",
	"e2e/recovery TestI11RecipeSurvivesItsEnvironmentAndItsRunner",
	"e2e/recovery TestI11RecipesAfterABackupIsRestored",
	"e2e/recovery TestI2RecipesAndRerunsSurviveKill9",
	"e2e/recovery TestI2RerunFromTheSourcesSurvivesKill9",
	"e2e/recovery TestRecipeKeepsItsImageThroughADrain",
}

func isAwayTest(t *testCase) bool {
	return slices.Contains(awayTests, t.pkg.path) || slices.Contains(awayTests, t.id())
}

// concerns reports whether CI may run a test under a condition.
func concerns(name string, t *testCase) bool { return name != condition.Away || isAwayTest(t) }

// tally counts what a condition has done in one run. Subtests count toward their test, and a skipped test does not count.
type tally struct {
	condition string
	// exempt has been selected but not run. unaffected has run, but the condition had no effect on it.
	affected, unaffected, exempt int
}

// jobsUnder returns the jobs that run some tests under a condition, and a tally of the exempt ones.
func jobsUnder(name string, tests []*testCase, known *coverage) ([]*job, *tally) {
	tests = slices.DeleteFunc(slices.Clone(tests), func(t *testCase) bool { return !isEndToEnd(t) })
	running := slices.DeleteFunc(slices.Clone(tests), func(t *testCase) bool { return !t.runsUnder(name) })
	jobs := jobsOf(running, false, known)
	for _, j := range jobs {
		j.condition = name
	}
	return jobs, &tally{condition: name, exempt: len(tests) - len(running)}
}

func (c *tally) add(r *result) {
	affected := map[string]bool{}
	for _, t := range r.tests[1:] {
		top, _, _ := strings.Cut(t.name, "/")
		affected[top] = affected[top] || t.conditionEffect != ""
	}
	for _, t := range r.tests[1:] {
		if t.outcome == "skip" {
			delete(affected, t.name)
		}
	}
	for _, yes := range affected {
		if yes {
			c.affected++
		} else {
			c.unaffected++
		}
	}
}

func (c *tally) print(w io.Writer) {
	fmt.Fprintf(w, "condition %s: %d tests ran, of which %d were unaffected; %d were exempt\n", c.condition, c.affected+c.unaffected, c.unaffected, c.exempt)
}

// verify fails a run that proves nothing about its condition.
func (c *tally) verify() error {
	if c.affected == 0 {
		return fmt.Errorf("the condition %s took effect in no test", c.condition)
	}
	return nil
}

// jobsFor returns the jobs of a selection, under the condition that -condition names, if any.
func (o options) jobsFor(tests []*testCase, known *coverage) ([]*job, []*tally, error) {
	if o.condition == "" {
		return jobsOf(tests, o.race, known), nil, nil
	}
	if err := checkCondition(o.condition); err != nil {
		return nil, nil, fmt.Errorf("CONDITION: %w", err)
	}
	jobs, counts := jobsUnder(o.condition, tests, known)
	if len(jobs) == 0 {
		return nil, nil, errors.New("CONDITION: the selected tests are exempt, or are not end-to-end tests")
	}
	return jobs, []*tally{counts}, nil
}

const (
	// conditionTime is what CI spends on each condition, beyond the new and changed tests.
	conditionTime = 2 * time.Minute
	// conditionCost is added to each test's time, for its own daemon, restarts or slow link.
	conditionCost = 2 * time.Second
)

// addConditionShares selects this round's share of the end-to-end tests for each condition.
func (p *plan) addConditionShares(round int) {
	p.under = map[string][]*testCase{}
	for _, name := range condition.All {
		// These come first, so that every run can verify the condition's effect.
		checks := testsOf(p.all, func(t *testCase) bool { return t.pkg.path == conditionTests })
		p.addUnder(name, p.spent+conditionTime, slices.Concat(checks, rotation(testsOf(p.all, isEndToEnd), round)))
	}
}

// addChangedUnderConditions selects the new and changed end-to-end tests for each condition, within a limit.
func (p *plan) addChangedUnderConditions(limit time.Duration, changed map[string]bool) {
	for _, t := range testsOf(p.all, func(t *testCase) bool { return isEndToEnd(t) && changed[t.id()] }) {
		for _, name := range condition.All {
			p.addUnder(name, limit, []*testCase{t})
		}
	}
}

// conditionTests is the package that checks the conditions themselves.
const conditionTests = "e2e/conditions"

// addUnder selects tests until one does not fit. An exempt test costs nothing, and is selected to be counted.
func (p *plan) addUnder(name string, limit time.Duration, tests []*testCase) {
	for _, t := range tests {
		if slices.Contains(p.under[name], t) || !concerns(name, t) {
			continue
		}
		if t.runsUnder(name) {
			cost := p.known.cost(t) + conditionCost
			if p.spent+cost > limit {
				return
			}
			p.spent += cost
		}
		p.under[name] = append(p.under[name], t)
	}
}

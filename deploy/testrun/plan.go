package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// All times are estimates from coverageFile and these constants. No clock is read, so
// every machine selects the same tests for the same commit.
const (
	// typicalTime is the length of a run of CI without suites.
	typicalTime = 35 * time.Minute
	// longestTime limits a run with suites, or with very many changed tests.
	longestTime = 60 * time.Minute
	// alwaysTime is for the steps of .ci/run that every change gets.
	alwaysTime = 15 * time.Minute
	// relatedTime and rotationTime are the least that those two groups get.
	relatedTime  = 8 * time.Minute
	rotationTime = 3 * time.Minute
	// quickTime is what make quick spends on slow tests that are not changed themselves.
	quickTime = 45 * time.Second

	// The race detector makes a test this many times slower, and a package takes raceLinkTime to build with it.
	raceFactor   = 3
	raceLinkTime = 4 * time.Second
)

// The reasons for which a test is selected.
const (
	becauseChanged    = "new or changed"
	becausePackage    = "in a changed package"
	becauseRules      = "checks the module's structure and the manual"
	becauseUnrecorded = "not in " + coverageFile
	becauseInstaller  = "uses a changed installer"
	becauseRelated    = "executes the change or code beside it"
	becauseRotation   = "in this round's share of the others"
)

// plan is the selection of tests and suites for a change.
type plan struct {
	all    []*goPackage
	known  *coverage
	change change
	edits  edits
	// forCI is set if make test runs too, and changed packages get the race detector.
	forCI bool

	reasons map[*testCase]string
	suites  []suite
	// under has the tests that are selected for each condition.
	under map[string][]*testCase
	// spent is the estimated length of the run.
	spent time.Duration

	// omittedSuites and omitted were wanted, but did not fit. omitted has each test's reason.
	omittedSuites []suite
	omitted       map[*testCase]string
}

func (o options) newPlan(all []*goPackage, known *coverage) (*plan, error) {
	if o.plan != "ci" && o.plan != "quick" {
		return nil, fmt.Errorf("-plan: unknown plan %q; use quick or ci", o.plan)
	}
	c, err := o.change()
	if err != nil {
		return nil, err
	}
	p := emptyPlan(all, known, findEdits(all, c))
	p.change = c
	if o.plan == "quick" {
		p.fillQuick()
		return p, nil
	}
	n, err := c.round()
	p.fillCI(n)
	return p, err
}

func emptyPlan(all []*goPackage, known *coverage, e edits) *plan {
	return &plan{all: all, known: known, edits: e, reasons: map[*testCase]string{}, omitted: map[*testCase]string{}}
}

func (p *plan) fillQuick() {
	const unlimited = time.Duration(math.MaxInt64)
	changed := p.edits.tests(p.all)
	p.add(becauseChanged, unlimited, testsOf(p.all, func(t *testCase) bool { return changed[t.id()] }))
	p.add(becauseRules, unlimited, testsOf(p.all, func(t *testCase) bool { return t.pkg.path == "." }))
	p.add(becausePackage, unlimited, testsOf(p.all, func(t *testCase) bool { return !t.slow && slices.Contains(p.edits.packages, t.pkg) }))
	// make quick installs no tool for a test that did not change.
	needsTool := func(t *testCase) bool { return len(t.needs) > 0 }
	p.add(becauseRelated, p.spent+quickTime, slices.DeleteFunc(related(p.all, p.edits, p.known), needsTool))
}

func (p *plan) fillCI(round int) {
	p.forCI, p.spent = true, alwaysTime
	const mandatoryLimit = longestTime - relatedTime - rotationTime
	changed := p.edits.tests(p.all)
	p.addConditionShares(round)
	p.add(becauseChanged, mandatoryLimit, testsOf(p.all, func(t *testCase) bool { return t.slow && changed[t.id()] }))
	p.add(becausePackage, mandatoryLimit, testsOf(p.all, func(t *testCase) bool { return !t.slow && p.races(t) }))
	// A package's tests with tools take too long to run for each change to it. They run if they execute the change.
	p.add(becausePackage, mandatoryLimit, testsOf(p.all, func(t *testCase) bool { return t.slow && len(t.needs) == 0 && p.inChangedPackage(t) }))

	beforeSuites := p.spent
	p.addSuites(mandatoryLimit)
	p.addChangedUnderConditions(mandatoryLimit, changed)
	limit := min(longestTime, max(typicalTime+p.spent-beforeSuites, p.spent+relatedTime+rotationTime))

	// Nothing shows what an unrecorded test executes, so it counts as related to every change.
	unrecorded := testsOf(p.all, func(t *testCase) bool { return t.slow && !p.known.has(t) })
	p.add(becauseUnrecorded, p.spent+relatedTime/2, unrecorded)
	p.add(becauseRelated, limit-rotationTime, related(p.all, p.edits, p.known))
	p.add(becauseRotation, limit, rotation(testsOf(p.all, isSlow), round))
}

func (p *plan) addSuites(limit time.Duration) {
	for _, s := range suites {
		switch {
		case !p.edits.touches(s.paths):
		case p.spent+s.cost > limit:
			p.omittedSuites = append(p.omittedSuites, s)
		default:
			p.suites = append(p.suites, s)
			p.spent += s.cost
		}
	}
	if p.edits.touches(installerPaths) {
		p.add(becauseInstaller, limit, testsOf(p.all, needsInstaller))
	}
}

// add selects, in their order, the tests that keep the run within a limit.
func (p *plan) add(reason string, limit time.Duration, tests []*testCase) {
	for _, t := range tests {
		if p.reasons[t] != "" {
			continue
		}
		if cost := p.cost(t); cost <= limit-p.spent {
			p.reasons[t] = reason
			p.spent += cost
			delete(p.omitted, t)
		} else if p.omitted[t] == "" {
			p.omitted[t] = reason
		}
	}
}

// cost returns the time that selecting a test adds to the run.
func (p *plan) cost(t *testCase) time.Duration {
	if !p.races(t) {
		return p.known.cost(t)
	}
	cost := raceFactor * p.known.cost(t)
	if !slices.ContainsFunc(t.pkg.tests, func(other *testCase) bool { return p.reasons[other] != "" && p.races(other) }) {
		cost += raceLinkTime
	}
	return cost
}

// inChangedPackage is false for end-to-end tests, which check other packages than their own.
func (p *plan) inChangedPackage(t *testCase) bool {
	return slices.Contains(p.edits.packages, t.pkg) && !strings.HasPrefix(t.pkg.path, "e2e/")
}

// races reports whether a test gets the race detector.
func (p *plan) races(t *testCase) bool { return p.forCI && !t.noRace && p.inChangedPackage(t) }

// rotation puts the tests on a ring, in an order that mixes packages, and returns them from this round's start.
// The start advances by the golden ratio, so the rounds leave no part of the ring out for long, whatever their shares are.
func rotation(tests []*testCase, round int) []*testCase {
	slices.SortFunc(tests, func(a, b *testCase) int {
		x, y := sha256.Sum256([]byte(a.id())), sha256.Sum256([]byte(b.id()))
		return bytes.Compare(x[:], y[:])
	})
	_, fraction := math.Modf(float64(round) * math.Phi)
	start := int(fraction * float64(len(tests)))
	return slices.Concat(tests[start:], tests[:start])
}

func (p *plan) jobs() (jobs []*job, tallies []*tally) {
	for _, race := range []bool{true, false} {
		tests := testsOf(p.all, func(t *testCase) bool { return p.reasons[t] != "" && p.races(t) == race })
		jobs = append(jobs, jobsOf(tests, race, p.known)...)
	}
	for _, name := range slices.Sorted(maps.Keys(p.under)) {
		more, counts := jobsUnder(name, p.under[name], p.known)
		jobs = append(jobs, more...)
		tallies = append(tallies, counts)
	}
	return split(jobs, p.known), tallies
}

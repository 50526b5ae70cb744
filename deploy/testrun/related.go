package main

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// Each edit has one vote, which is divided equally among the tests that execute it. So the few tests
// of a special case outrank the many that pass through a daemon's startup. An edit's file and package
// vote too, because they show which feature it belongs to, and a new function has no record.
const (
	definitionVote = 1
	fileVote       = 0.5
	packageVote    = 0.25
)

// starters maps code that runs inside a sandbox, where nothing is recorded, to the package that starts it.
var starters = map[string]string{
	"cmd/runnerd-tools":                       "runnerd/internal/tools/toolhost",
	"sandbox/supervisor/internal/sandboxinit": "sandbox/supervisor/internal/shim",
}

// ballot counts the votes for each test, by its id.
type ballot struct {
	known *coverage
	votes map[string]float64
}

// related returns the slow tests that execute the edits or the code beside them, the most promising first.
func related(all []*goPackage, e edits, known *coverage) []*testCase {
	b := ballot{known, map[string]float64{}}
	for _, d := range e.definitions {
		b.vote(definitionVote, functionsFor(owner(all, d.file.path), d))
	}
	for _, p := range e.packages {
		var product []*definition
		for _, f := range p.files {
			if isTestCode(f.path) {
				continue
			}
			product = append(product, f.definitions...)
			if slices.Contains(e.files, f.path) {
				b.vote(fileVote, f.definitions)
			}
		}
		if slices.ContainsFunc(e.files, func(file string) bool { return owner(all, file) == p && !isTestCode(file) }) {
			b.vote(packageVote, product)
			b.vote(packageVote, starterOf(all, p))
		}
	}
	tests := testsOf(all, func(t *testCase) bool { return t.slow && b.votes[t.id()] > 0 })
	// The root prefers short tests, but lets a long one with many votes come first.
	worth := func(t *testCase) float64 { return b.votes[t.id()] / math.Sqrt(1+known.cost(t).Seconds()) }
	slices.SortStableFunc(tests, func(x, y *testCase) int { return cmp.Compare(worth(y), worth(x)) })
	return tests
}

func starterOf(all []*goPackage, p *goPackage) []*definition {
	for _, candidate := range all {
		for started, starter := range starters {
			if candidate.path == starter && strings.HasPrefix(p.path+"/", started+"/") {
				return candidate.definitions()
			}
		}
	}
	return nil
}

// vote divides a weight among the recorded functions, and each function's share among its tests.
func (b ballot) vote(weight float64, functions []*definition) {
	var groups [][]string
	for _, d := range functions {
		if tests := b.known.executing(d.id()); len(tests) > 0 {
			groups = append(groups, tests)
		}
	}
	for _, tests := range groups {
		for _, id := range tests {
			b.votes[id] += weight / float64(len(groups)*len(tests))
		}
	}
}

package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// print summarizes what runs and what is left out. With all, it starts with a line for each slow test.
func (p *plan) print(w io.Writer, all bool) {
	if all {
		p.printEach(w)
	}
	fmt.Fprintf(w, "%s: %d files, with edits in %d packages; about %.0f minutes in all\n", p.change.title, len(p.change.files), len(p.edits.packages), p.spent.Minutes())
	for _, reason := range []string{becauseChanged, becauseRules, becausePackage, becauseUnrecorded, becauseInstaller, becauseRelated, becauseRotation} {
		printCounts(w, "run, "+reason, testsOf(p.all, func(t *testCase) bool { return p.reasons[t] == reason }))
	}
	printCounts(w, "of all these, with the race detector", testsOf(p.all, func(t *testCase) bool { return p.reasons[t] != "" && p.races(t) }))
	for _, name := range slices.Sorted(maps.Keys(p.under)) {
		printCounts(w, "run under the condition "+name, testsOf(p.all, func(t *testCase) bool { return t.runsUnder(name) && slices.Contains(p.under[name], t) }))
	}
	for _, s := range p.suites {
		fmt.Fprintf(w, "run: make %s\n", s.target)
	}
	p.printOmitted(w)
}

func (p *plan) printEach(w io.Writer) {
	for _, t := range testsOf(p.all, func(t *testCase) bool { return t.slow || p.reasons[t] == becauseChanged }) {
		switch omitted := p.omitted[t]; {
		case p.reasons[t] != "":
			fmt.Fprintf(w, "run %s: %s\n", t.id(), p.reasons[t])
		case omitted == becauseRotation:
			fmt.Fprintf(w, "leave out %s: unrelated\n", t.id())
		case omitted != "":
			fmt.Fprintf(w, "leave out %s: %s, but does not fit\n", t.id(), omitted)
		}
	}
	fmt.Fprintln(w)
}

func (p *plan) printOmitted(w io.Writer) {
	for _, reason := range []string{becauseChanged, becausePackage, becauseUnrecorded, becauseInstaller, becauseRelated} {
		printCounts(w, "left out for time, "+reason, testsOf(p.all, func(t *testCase) bool { return p.omitted[t] == reason }))
	}
	if p.forCI {
		printCounts(w, "left out, unrelated", testsOf(p.all, func(t *testCase) bool { return p.omitted[t] == becauseRotation }))
	}
	for _, s := range p.omittedSuites {
		fmt.Fprintf(w, "left out for time: make %s\n", s.target)
	}
	changed := p.edits.tests(p.all)
	for _, pkg := range p.all {
		for _, d := range pkg.tagged {
			if changed[d.id()] {
				fmt.Fprintf(w, "left out, changed but needs TAGS=%s: %s\n", d.file.constraint, d.id())
			}
		}
	}
	if slices.ContainsFunc(testsOf(p.all, isSlow), func(t *testCase) bool { return !p.known.has(t) }) {
		fmt.Fprintln(w, "some slow tests have no record of what they execute; make test-coverage adds it")
	}
	fmt.Fprintln(w, "make test-release runs all tests and suites")
}

// printCounts prints the number of tests in each package, or nothing without tests.
func printCounts(w io.Writer, title string, tests []*testCase) {
	var counts []string
	for rest := tests; len(rest) > 0; {
		pkg := rest[0].pkg
		count := slices.IndexFunc(rest, func(t *testCase) bool { return t.pkg != pkg })
		if count < 0 {
			count = len(rest)
		}
		counts = append(counts, fmt.Sprint(pkg.path, " ", count))
		rest = rest[count:]
	}
	if len(tests) > 0 {
		fmt.Fprintf(w, "%s: %d (%s)\n", title, len(tests), strings.Join(counts, ", "))
	}
}

package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// parts has the values of -part.
var parts = map[string]func(*testCase) bool{
	"":      func(*testCase) bool { return true },
	"quick": func(t *testCase) bool { return !t.slow },
	"slow":  isSlow,
	"away":  isAwayTest,
}

// selectPart applies -part, -run and -skip. With -race, it leaves out the tests that are declared norace.
func (o options) selectPart(all []*goPackage) ([]*testCase, error) {
	inPart := parts[o.part]
	if inPart == nil {
		return nil, fmt.Errorf("-part: unknown part %q; use quick, slow or away", o.part)
	}
	run, err := regexp.Compile(o.run)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	skip, err := regexp.Compile(cmp.Or(o.skip, "^$"))
	if err != nil {
		return nil, fmt.Errorf("-skip: %w", err)
	}
	return testsOf(all, func(t *testCase) bool {
		return inPart(t) && run.MatchString(t.name) && !skip.MatchString(t.name) && !(o.race && t.noRace)
	}), nil
}

// selectNamed finds the tests whose whole name matches. The prefix Test is optional.
func selectNamed(all []*goPackage, name string) ([]*testCase, error) {
	pattern, err := regexp.Compile("^(Test)?(" + name + ")$")
	if err != nil {
		return nil, fmt.Errorf("RUN: %w", err)
	}
	if chosen := testsOf(all, func(t *testCase) bool { return pattern.MatchString(t.name) }); len(chosen) > 0 {
		return chosen, nil
	}
	var hints []string
	for _, p := range all {
		for _, d := range p.definitions() {
			switch {
			case !d.isTest():
			case pattern.MatchString(d.name):
				hints = slices.Insert(hints, 0, fmt.Sprintf("\n  %s in %s needs TAGS=%s", d.name, d.file.path, d.file.constraint))
			case strings.Contains(strings.ToLower(d.name), strings.ToLower(strings.TrimPrefix(name, "Test"))):
				hints = append(hints, fmt.Sprintf("\n  %s in %s is similar", d.name, d.file.path))
			}
		}
	}
	return nil, errors.New("RUN=" + name + " matches no test; give a test's whole name, or a regular expression for it" + strings.Join(hints[:min(len(hints), 10)], ""))
}

// ranSubtest reports whether any subtest ran at the depth of a name such as TestA/b.
func ranSubtest(results []*result, name string) bool {
	return slices.ContainsFunc(results, func(r *result) bool {
		return slices.ContainsFunc(r.tests, func(t *test) bool { return strings.Count(t.name, "/") >= strings.Count(name, "/") })
	})
}

package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"skerry.internal/internal/testkit/condition"
)

func TestPartsHaveEachTestOnceAndALimitedCost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		costs := rapid.SliceOfN(rapid.Int64Range(1, 90_000), 1, 40).Draw(t, "milliseconds")
		whole := &job{race: rapid.Bool().Draw(t, "race"), condition: rapid.SampledFrom([]string{"", condition.Cold}).Draw(t, "condition")}
		var names []string
		for i := range costs {
			names = append(names, fmt.Sprint(i))
		}
		pkg, err := parsePackage(declare(names...))
		if err != nil {
			t.Fatal(err)
		}
		known := newCoverage()
		for i, test := range pkg.tests {
			known.add(recordedTest{test.id(), costs[i]}, nil)
		}
		whole.tests = slices.Clone(pkg.tests)
		costOf := func(tests []*testCase) (sum time.Duration) {
			for _, test := range tests {
				sum += known.cost(test)
			}
			if whole.race {
				sum *= raceFactor
			}
			if whole.condition != "" {
				sum += time.Duration(len(tests)) * conditionCost
			}
			return sum
		}

		parts := split([]*job{whole}, known)
		var tests []*testCase
		titles := map[string]bool{}
		for i, part := range parts {
			tests, titles[part.title()] = append(tests, part.tests...), true
			if len(part.tests) > 1 && costOf(part.tests) > partCost || i > 0 && costOf(part.tests) > costOf(parts[i-1].tests) {
				t.Fatalf("%s costs %v at position %d", part.title(), costOf(part.tests), i)
			}
			if part.race != whole.race || part.condition != whole.condition {
				t.Fatalf("%s is a part of %s", part.title(), whole.title())
			}
		}
		if shortNames(tests) != shortNames(pkg.tests) || len(titles) != len(parts) {
			t.Fatalf("the parts %v have the tests %s", titles, shortNames(tests))
		}
		if costOf(pkg.tests) <= partCost && (len(parts) > 1 || parts[0].title() != whole.title()) {
			t.Fatalf("a job of %v is divided into %v", costOf(pkg.tests), titles)
		}
	})
}

// jealousSource has two tests that fail if they share a process.
const jealousSource = `package p
import "testing"
var ran bool
func first(t *testing.T) { if ran { t.Error("the process is shared") }; ran = true }
func TestA(t *testing.T) { first(t) }
func TestB(t *testing.T) { first(t) }
`

//skerry:test slow
func TestCostlyTestsGetProcessesOfTheirOwn(t *testing.T) {
	all := enterModule(t, map[string]string{"x_test.go": jealousSource, filepath.Dir(coverageFile) + "/record": ""})
	known := newCoverage()
	for _, test := range all[0].tests {
		known.add(recordedTest{test.id(), partCost.Milliseconds()}, nil)
	}
	check(t, known.save(coverageFile))
	inRepository(t, "commit")
	for _, c := range []struct {
		name, plan, tags, want string
		results                int
	}{
		{want: "<nil>", results: 2},
		{name: "A|B", want: "<nil>", results: 2},
		{plan: "quick", want: "<nil>", results: 2},
		{tags: "long", want: "a test failed", results: 1},
	} {
		o := testOptions(t)
		o.name, o.plan, o.tags = c.name, c.plan, c.tags
		if err := o.main(); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if files, err := filepath.Glob(filepath.Join(o.out, "*/*/*.json")); len(files) != c.results {
			t.Errorf("%+v saves the results %q, %v", c, files, err)
		}
	}
}

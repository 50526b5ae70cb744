package main

import (
	"regexp"
	"slices"
	"testing"
)

func TestSplitNamesExistingTests(t *testing.T) {
	t.Chdir("../..")
	s, err := parseSplit(splitText)
	if err != nil {
		t.Fatal(err)
	}
	all, err := index([]string{"-find"}, []string{"./..."})
	if err != nil {
		t.Fatal(err)
	}
	declared := map[string][]string{}
	for _, p := range all {
		declared[p.path] = p.tests()
	}
	for dir, rule := range s {
		if len(rule.tests) == 0 {
			t.Errorf("split.txt lists no test for %s", dir)
		}
		for _, test := range rule.tests {
			if !slices.Contains(declared[dir], test) {
				t.Errorf("%s has no %s; update deploy/testrun/split.txt", dir, test)
			}
		}
	}
}

func TestSplitPutsEachTestIntoOnePart(t *testing.T) {
	s, err := parseSplit("# note\ncas except\n\tTestCollect # slow\n\ne2e/instances only\n\tTestUpload\n")
	if err != nil {
		t.Fatal(err)
	}
	short, rest := s.divide(exampleIndex(t), regexp.MustCompile("Pip|Pool"))
	if got := shortNames(short); got != "Restore Rules Unit Upload User" {
		t.Errorf("short: %s", got)
	}
	if got := shortNames(rest); got != "Collect Help InstanceLifecycle Tutorial" {
		t.Errorf("rest: %s", got)
	}
}

func TestMalformedSplitIsRefused(t *testing.T) {
	for _, text := range []string{"\tTestA", "cas", "cas some", "cas only\nTestA", "cas only\ncas except"} {
		if _, err := parseSplit(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestBinaryPathDoesNotDependOnTheSelection(t *testing.T) {
	enterModule(t, map[string]string{"a/x/x_test.go": declare("A"), "b/x/x_test.go": declare("B")})
	both, err := locate("out", nil, []string{"./..."})
	if err != nil {
		t.Fatal(err)
	}
	one, err := locate("out", nil, []string{"./b/x"})
	if err != nil || !slices.Equal(one, both[1:]) {
		t.Errorf("alone: %v, %v; together: %v", one, err, both)
	}
}

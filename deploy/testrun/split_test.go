package main

import (
	"regexp"
	"slices"
	"strings"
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
	listed := map[string]bool{}
	for h, tests := range s {
		if len(tests) == 0 {
			t.Errorf("split.txt lists no test for %s", h.dir)
		}
		for _, test := range tests {
			if !slices.Contains(declared[h.dir], test) {
				t.Errorf("%s has no %s; update deploy/testrun/split.txt", h.dir, test)
			}
			if listed[h.dir+" "+test] {
				t.Errorf("split.txt lists %s of %s twice", test, h.dir)
			}
			listed[h.dir+" "+test] = true
		}
	}
}

func TestSplitPutsEachTestIntoOnePart(t *testing.T) {
	s, err := parseSplit("# note\ncas except\n\tTestCollect # slow\n\ne2e/instances only\n\tTestUpload\n" +
		"e2e/cli slow\n\tTestHelp\nlib/user slow\n\tTestUser\ne2e/instances slow\n\tTestInstanceWithPip\n")
	if err != nil {
		t.Fatal(err)
	}
	all, skip := exampleIndex(t), regexp.MustCompile("Pip|Pool")
	for parts, want := range map[string]string{
		"short":      "Restore Rules Unit Upload",
		"rest":       "Collect InstanceLifecycle Tutorial",
		"slow":       "Help User",
		"short,rest": "Collect InstanceLifecycle Restore Rules Tutorial Unit Upload",
	} {
		chosen := s.choose(all, strings.Split(parts, ","), func(test string) bool { return !skip.MatchString(test) })
		if got := shortNames(chosen); got != want {
			t.Errorf("%s: %s, want %s", parts, got, want)
		}
	}
}

func TestMalformedSplitIsRefused(t *testing.T) {
	for _, text := range []string{"\tTestA", "cas", "cas some", "cas only\nTestA", "cas only\ncas except", "cas slow\ncas slow"} {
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

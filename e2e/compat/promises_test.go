package compat

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add the current names to the lists in testdata; never removes one")

// requires marks a line "OWNER requires PARAMETER". Unlike other lines it may
// disappear, and must not be added to an existing owner.
const requires = " requires "

// breaks returns how current violates promised.
func breaks(promised, current []string) (found []string) {
	for _, line := range promised {
		if !strings.Contains(line, requires) && !slices.Contains(current, line) {
			found = append(found, "removed or changed: "+line)
		}
	}
	for _, line := range current {
		owner, _, ok := strings.Cut(line, requires)
		if ok && slices.Contains(promised, owner) && !slices.Contains(promised, line) {
			found = append(found, "newly required: "+line)
		}
	}
	return found
}

func lines(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
}

func promised(t *testing.T, list string) []string {
	return lines(readFile(t, "testdata/"+list+".txt"))
}

// checkList compares current with a list in testdata.
func checkList(t *testing.T, list string, current []string) {
	t.Helper()
	want := promised(t, list)
	for _, problem := range breaks(want, current) {
		t.Error(problem)
	}
	if *update && !t.Failed() {
		want = slices.Compact(slices.Sorted(slices.Values(current)))
		check(t, os.WriteFile("testdata/"+list+".txt", []byte(strings.Join(want, "\n")+"\n"), 0o644))
	}
	if len(want) == 0 {
		t.Errorf("the list of %s is empty", list)
	}
}

//skerry:test quick
func TestBreaks(t *testing.T) {
	for current, want := range map[string]string{
		"f,f a,f requires a,f b,g,g requires c": "",
		"f,f a":                                 "",
		"f":                                     "removed or changed: f a",
		"f,f a,f b,f requires b":                "newly required: f requires b",
	} {
		if got := strings.Join(breaks([]string{"f", "f a", "f requires a"}, strings.Split(current, ",")), ";"); got != want {
			t.Errorf("%s: got %q, want %q", current, got, want)
		}
	}
}

package main

import (
	"strings"
	"testing"
)

const sample = `package sample

import (
	"os"
	"testing"
)

func TestPass(t *testing.T) { t.Log("a note") }
func TestSkip(t *testing.T) {
	for _, name := range []string{"a", "b", "c", "d"} {
		t.Run(name, func(t *testing.T) { t.Log("first"); t.Skip("needs bubblewrap") })
	}
	t.SkipNow()
}
func TestFail(t *testing.T)  { t.Error("got 1, want 2") }
func TestExit(t *testing.T)  { os.Exit(0) }
func TestPanic(t *testing.T) { go func() { panic("broken") }(); select {} }
`

func TestOutcomesAreReported(t *testing.T) {
	o, all := testOptions(t), enterModule(t, map[string]string{"a/x/x_test.go": sample, "b/x/x_test.go": "package x\n"})
	for _, c := range []struct {
		run, want string
		ok        bool
	}{
		{"Pass|Skip", "a/x: 4 skipped: needs bubblewrap (TestSkip/a, TestSkip/b, TestSkip/c, ...)\na/x: 1 skipped: no reason given (TestSkip)\n2 tests", true},
		{"Pass|Fail", "--- FAIL: a/x TestFail\n    x_test.go:15: got 1, want 2\n", false},
		{"Exit", "os.Exit(0)", false},
		{"Panic", "panic: broken", false},
	} {
		if summary, ok := runTests(t, o, all, c.run); ok != c.ok || !strings.Contains(summary, c.want) || strings.Contains(summary, "a note") {
			t.Errorf("%s: %t:\n%s", c.run, ok, summary)
		}
	}
	var out strings.Builder
	if summarize(&out, []*result{parse("a/x", []byte(`{"Action":"pass"}`))}, 0) || !strings.Contains(out.String(), "0 tests") {
		t.Errorf("a run without tests passes:\n%s", &out)
	}
	if o.run = "None"; o.main() == nil {
		t.Error("an empty selection passes")
	}
}

package main

import (
	"os"
	"path/filepath"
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
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"go.mod": "module m\n\ngo 1.26\n", "a/x/x_test.go": sample, "b/x/x_test.go": "package x\n"} {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	binaries, err := build(t.TempDir(), nil, []string{"./a/x", "./..."})
	if err != nil || len(binaries) != 2 || binaries[0].file == binaries[1].file {
		t.Fatal(binaries, err)
	}
	for _, c := range []struct {
		run, want string
		ok        bool
	}{
		{"Pass|Skip", "m/a/x: 4 skipped: needs bubblewrap (TestSkip/a, TestSkip/b, TestSkip/c, ...)\nm/a/x: 1 skipped: no reason given (TestSkip)\n2 tests", true},
		{"Pass|Fail", "--- FAIL: m/a/x TestFail\n    x_test.go:15: got 1, want 2\n", false},
		{"Exit", "os.Exit(0)", false},
		{"Panic", "panic: broken", false},
		{"None", "0 tests", false},
	} {
		var out strings.Builder
		r := binaries[0].run("", []string{"-test.v=test2json", "-test.paniconexit0", "-test.run=" + c.run})
		if ok := summarize(&out, []*result{r}, 0); ok != c.ok || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), "a note") {
			t.Errorf("%s: %t:\n%s", c.run, ok, &out)
		}
	}
}

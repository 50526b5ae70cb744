package main

import (
	"os"
	"strings"
	"testing"
)

//skerry:test slow
func TestClonesShareBinariesOnlyWhileTheyAreCurrent(t *testing.T) {
	cache := t.TempDir()
	// clone runs TestA in a new directory, and returns its binary.
	clone := func(source string, wantPass bool) os.FileInfo {
		t.Helper()
		o := testOptions(t)
		o.cache = cache
		all := enterModule(t, map[string]string{"a/x/x_test.go": declare("B"), "b/x/x_test.go": source})
		if summary, passed := runTests(t, o, all, "A"); passed != wantPass {
			t.Error(summary)
		}
		binaries, err := o.locate(false)
		check(t, err)
		if binaries["m/a/x"].file == binaries["m/b/x"].file {
			t.Error("namesakes share a binary")
		}
		info, err := os.Stat(binaries["m/b/x"].file)
		check(t, err)
		return info
	}
	first := clone(declare("A"), true)
	if !os.SameFile(first, clone(declare("A"), true)) {
		t.Error("a second clone linked the binary again")
	}
	if os.SameFile(first, clone(strings.Replace(declare("A"), "(*testing.T) {}", "(t *testing.T) { t.Fail() }", 1), false)) {
		t.Error("a changed test overwrote another clone's binary")
	}
	check(t, os.RemoveAll(cache))
	check(t, os.WriteFile(cache, nil, 0o644)) // the cache is now unusable
	clone(declare("A"), true)
}

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestReleaseRunContinues(t *testing.T) {
	state := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", state)
	t.Setenv("MAKEFLAGS", "RUN=One")
	t.Chdir(t.TempDir())
	// The step b fails, and c interrupts the run, until the test creates their files.
	writeFiles(t, map[string]string{"Makefile": strings.ReplaceAll(`
a: ; @echo $@$(RUN) >>STATE/ran
b: ; @echo $@ >>STATE/ran; test -e STATE/fixed
c: ; @echo $@ >>STATE/ran; test -e STATE/resumed || { kill -TERM $$RELEASE_PID; exit 1; }
`, "STATE", state)})
	inRepository(t, "commit")
	for _, step := range []struct {
		before, chosen, ran string
		passes              bool
		want                []string
	}{
		{"", "", "a b c", false, []string{"a passed", "b failed", "c not-run", "1 passed, 1 failed, 1 not run"}},
		{"touch $XDG_CACHE_HOME/resumed $XDG_CACHE_HOME/fixed", "", "c", false, []string{"a passed", "b failed", "c passed", "2 passed, 1 failed"}},
		{"", "b", "b", true, []string{"b passed 1\n", "3 passed, 0 failed"}},
		{"", "", "", true, []string{"b passed 1\n", "3 passed, 0 failed"}},
		{"", "z", "", false, []string{"unknown step z; use some of: a b c"}},
		{"touch new", "", "", false, []string{"git stash -u", "?? new"}},
		{"commit", "a", "a", true, []string{"a passed 0\n", "b not-run", "1 passed, 0 failed, 2 not run"}},
	} {
		inRepository(t, step.before)
		check(t, os.WriteFile(state+"/ran", nil, 0o644))
		script := filepath.Join(repository, "deploy/scripts/test-release.sh")
		out, err := exec.Command("sh", "-c", `export RELEASE_PID=$$; exec "$0" "a b c" "$1"`, script, step.chosen).CombinedOutput()
		ran, _ := os.ReadFile(state + "/ran")
		if (err == nil) != step.passes || !slices.Equal(strings.Fields(string(ran)), strings.Fields(step.ran)) {
			t.Errorf("%+v: ran %q, %v\n%s", step, ran, err, out)
		}
		withoutSeconds := regexp.MustCompile(`(?m)^([abc]) +(\S+) +\d+ +`).ReplaceAllString(string(out), "$1 $2 ")
		wantInOrder(t, withoutSeconds, step.want...)
	}
}

func TestReleaseHasEveryCheckAndSuite(t *testing.T) {
	out, err := exec.Command("make", "-C", repository, "--dry-run", "test-release").Output()
	check(t, err)
	steps := strings.Fields(strings.ReplaceAll(string(out), "'", " "))
	makefile, err := os.ReadFile(repository + "/Makefile")
	check(t, err)
	wanted := []string{"check-generated", "lint", "compat", "test", "test-all", "race"}
	for _, suite := range regexp.MustCompile(`(?m)^(test-[a-z-]+):.*#: `).FindAllSubmatch(makefile, -1) {
		wanted = append(wanted, string(suite[1]))
	}
	for _, s := range suites {
		wanted = append(wanted, strings.Replace(s.target, "vmtest", "test-vm", 1)) // test-vm has all cases of vmtest
	}
	for _, target := range wanted {
		if !slices.Contains(steps, target) {
			t.Errorf("make test-release lacks %s; add it to RELEASE_STEPS or LONG_SUITES in the Makefile", target)
		}
	}
}

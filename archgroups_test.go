package skerry

import (
	"os"
	"slices"
	"testing"
)

func TestInternalPackagesAreInFewGroups(t *testing.T) {
	const most = 10
	for _, dir := range []string{"runnerd/internal", "coordinator/internal"} {
		groups, err := os.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		if len(groups) > most {
			t.Errorf("%s has more than %d entries; put a new package in the group that it serves", dir, most)
		}
		for _, group := range groups {
			if packageAt(t, dir+"/"+group.Name()).Doc == "" {
				t.Errorf("%s/%s has no package comment that says what the group serves", dir, group.Name())
			}
		}
	}
}

// runnerGroups are the packages that connect each group's parts, in the order in which the daemon opens them.
var runnerGroups = []string{"host", "cluster", "disk", "files", "image", "device", "exec", "environment", "instance", "tools"}

// A part that held a whole group could reach all of its state.
func TestOnlyWiringImportsARunnerGroup(t *testing.T) {
	position := func(importPath string) int {
		return slices.IndexFunc(runnerGroups, func(group string) bool { return importPath == module+"runnerd/internal/"+group })
	}
	for _, group := range runnerGroups {
		packageAt(t, "runnerd/internal/"+group)
	}
	for _, p := range packages(t) {
		for _, dep := range p.Imports {
			if p.ImportPath != module+"runnerd" && position(dep) > position(p.ImportPath) {
				t.Errorf("%s imports %s; only the daemon and later groups may", p.ImportPath, dep)
			}
		}
	}
}

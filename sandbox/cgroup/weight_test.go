package cgroup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

func TestCPUSharesApplyOnlyInsideAGroup(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "family"), 0o755); err != nil {
		t.Fatal(err)
	}
	// In a real cgroup, the kernel creates these files.
	for _, name := range []string{"cpu.shares", "family/cgroup.subtree_control"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	v1, v2 := Layout{V1: map[string]string{CPU: dir}}, Layout{V2: dir, V2Controllers: []string{CPU}}
	for _, c := range []struct {
		layout      Layout
		limits      Limits
		file, value string
	}{
		{v1, Limits{CPUShares: 512}, "cpu.shares", "512"},
		{v1, Limits{CPUShares: 1 << 31, CPUs: 1}, "cpu.shares", "262144"},
		{v2, Limits{CPUShares: 2048, CPUs: 1}, "cpu.weight", "200"},
		{v2, Limits{CPUShares: 2}, "cpu.weight", "1"},
		{v2, Limits{CPUShares: 1 << 31}, "cpu.weight", "10000"},
	} {
		weighted := func(d supervisor.CgroupDir) bool {
			return slices.Contains(d.Settings, supervisor.CgroupSetting{File: c.file, Value: c.value})
		}
		dirs := c.layout.SharedDirs("family", "id", c.limits)
		if len(dirs) != 1 || dirs[0].Path != filepath.Join(dir, "family", "id") || !weighted(dirs[0]) {
			t.Errorf("%+v: got %+v", c, dirs)
		}
		if slices.ContainsFunc(c.layout.Dirs("id", c.limits), weighted) {
			t.Errorf("%+v: the weight applies outside a group", c)
		}
	}
	if dirs := (Layout{}).SharedDirs("family", "id", Limits{CPUShares: 512}); len(dirs) > 0 {
		t.Errorf("without cgroups: %+v", dirs)
	}
}

package cgroup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/sandbox/supervisor"
)

func TestAChangeAppliesWholeOrNotAtAll(t *testing.T) {
	l := Layout{V2: t.TempDir(), V2Controllers: wanted, pooled: true}
	files := []string{"cpu.max", "cpu.weight", "pids.max", "memory.max"}
	for _, name := range files {
		os.WriteFile(filepath.Join(l.V2, name), []byte("old"), 0o644)
	}
	all := Change{CPUs: new(0.5), CPUShares: new(uint32(512)), MaxProcs: new(uint64(9)), MemoryBytes: new(int64(4096))}
	instance := Limits{MaxProcs: 99, SurviveOOM: true}
	for _, c := range []struct {
		name   string
		dirs   []supervisor.CgroupDir
		change Change
		err    error
		want   string
	}{
		{"no cgroups", nil, all, ErrFixed, "old,old,old,old,"},
		{"the supervisor watches no memory limit", l.Dirs("", Limits{MaxProcs: 99}), all, ErrFixed, "old,old,old,old,"},
		{"ended", l.Dirs("gone", instance), Change{MaxProcs: all.MaxProcs}, supervisor.ErrNotRunning, "old,old,old,old,"},
		{"first limits", l.Dirs("", instance), all, nil, "50000 100000,50,9,4096,"},
		{"removed", l.Dirs("", instance), Change{CPUs: new(0.0), MemoryBytes: new(int64(0))}, nil, "max,50,9,max,"},
	} {
		err, got := c.change.Apply(c.dirs), ""
		for _, name := range files {
			value, _ := os.ReadFile(filepath.Join(l.V2, name))
			got += string(value) + ","
		}
		if !errors.Is(err, c.err) || got != c.want {
			t.Errorf("%s: got %s and %v", c.name, got, err)
		}
	}
}

package cgroup

import (
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"skerry.internal/sandbox/supervisor"
)

// SharedDirs is Dirs for a sandbox that competes for the CPUs together with all others of its
// group, as if they were one. It returns Dirs if the host has no CPU controller or no space for the group.
func (l Layout) SharedDirs(group, id string, limits Limits) []supervisor.CgroupDir {
	shared, err := l.below(group)
	if err != nil || !l.Has(CPU) {
		return l.Dirs(id, limits)
	}
	dirs := shared.Dirs(id, limits)
	own := supervisor.CgroupDir{Path: filepath.Join(shared.V2, id), V2: true, Controllers: []string{CPU}}
	if dir := shared.V1[CPU]; dir != "" {
		own.Path, own.V2 = filepath.Join(dir, id), false
	}
	i := slices.IndexFunc(dirs, func(d supervisor.CgroupDir) bool { return d.Path == own.Path })
	if i < 0 {
		i = len(dirs)
		dirs = append(dirs, own)
	}
	if limits.CPUShares > 0 {
		dirs[i].Settings = append(dirs[i].Settings, weightSetting(int64(limits.CPUShares), own.V2))
	}
	return dirs
}

// The kernel's values for cpu.shares in version 1, and cpu.weight in version 2.
const (
	minShares, defaultShares, maxShares = 2, 1024, 262144
	minWeight, defaultWeight, maxWeight = 1, 100, 10000
)

// weightSetting keeps the ratio to the default, within the kernel's range.
func weightSetting(shares int64, v2 bool) supervisor.CgroupSetting {
	if v2 {
		weight := min(max(shares*defaultWeight/defaultShares, minWeight), maxWeight)
		return supervisor.CgroupSetting{File: "cpu.weight", Value: strconv.FormatInt(weight, 10)}
	}
	return supervisor.CgroupSetting{File: "cpu.shares", Value: strconv.FormatInt(min(max(shares, minShares), maxShares), 10)}
}

// below returns the layout of a group's cgroup in the hierarchy that has the CPU controller.
func (l Layout) below(group string) (Layout, error) {
	switch parent := l.V1[CPU]; {
	case parent != "":
		l.V1 = maps.Clone(l.V1)
		l.V1[CPU] = filepath.Join(parent, group)
		// In version 1, each thread outside has the default weight of a whole cgroup.
		if err := os.WriteFile(filepath.Join(parent, "cpu.shares"), []byte(strconv.Itoa(min(defaultShares*runtime.NumCPU(), maxShares))), 0); err != nil {
			return l, err
		}
		return l, os.MkdirAll(l.V1[CPU], 0o755)
	case l.Has(CPU):
		l.V2 = filepath.Join(l.V2, group)
		if err := os.MkdirAll(l.V2, 0o755); err != nil {
			return l, err
		}
		return l, enable(l.V2, l.V2Controllers)
	}
	return l, nil
}

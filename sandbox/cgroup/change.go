package cgroup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"skerry.internal/sandbox/supervisor"
)

// ErrFixed says that a running sandbox cannot get another limit.
var ErrFixed = errors.New("it was started without a cgroup for the limit")

// Change has new Limits for a running instance. Nil keeps a limit. Zero removes it, except for MaxProcs.
type Change struct {
	MemoryBytes *int64
	MaxProcs    *uint64
	CPUs        *float64
	CPUShares   *uint32
}

// byVersion has the settings for version 1 and for version 2.
type byVersion = [2][]supervisor.CgroupSetting

// An instance starts with noMemoryLimit if it has no other. Its supervisor then watches that
// limit, and does not blame the host for a kill after a Change.
var (
	noMemoryLimit = byVersion{{{File: "memory.limit_in_bytes", Value: "-1"}}, {{File: "memory.max", Value: "max"}}}
	noSwapLimit   = byVersion{{{File: "memory.memsw.limit_in_bytes", Value: "-1", Optional: true}}, nil}
	noCPULimit    = byVersion{{{File: "cpu.cfs_quota_us", Value: "-1"}}, {{File: "cpu.max", Value: "max"}}}
)

// Apply changes all of the limits, or none. Below the memory in use, version 1 fails with EBUSY, and version 2 kills.
func (c Change) Apply(dirs []supervisor.CgroupDir) error {
	var done undoLog
	for _, step := range c.steps() {
		if err := done.apply(dirs, step); err != nil {
			done.undo()
			return err
		}
	}
	return nil
}

type changeStep struct {
	controller string
	settings   byVersion
}

// steps has the memory last, because a kill cannot be undone.
func (c Change) steps() (steps []changeStep) {
	if c.CPUs != nil {
		settings := noCPULimit
		if *c.CPUs > 0 {
			settings = cpuSettings(*c.CPUs)
		}
		steps = append(steps, changeStep{CPU, settings})
	}
	if c.CPUShares != nil {
		shares := int64(cmp.Or(*c.CPUShares, defaultShares))
		steps = append(steps, changeStep{CPU, byVersion{{weightSetting(shares, false)}, {weightSetting(shares, true)}}})
	}
	if c.MaxProcs != nil {
		most := supervisor.CgroupSetting{File: "pids.max", Value: strconv.FormatUint(*c.MaxProcs, 10)}
		steps = append(steps, changeStep{Pids, byVersion{{most}, {most}}})
	}
	if c.MemoryBytes != nil {
		settings := noMemoryLimit
		if *c.MemoryBytes > 0 {
			settings = memorySettings(*c.MemoryBytes, true)
		}
		// Version 1 refuses a limit above that of memory and swap together.
		steps = append(steps, changeStep{Memory, noSwapLimit}, changeStep{Memory, settings})
	}
	return steps
}

// canLimit reports whether only this cgroup limits a resource. Without one, the supervisor has the limit.
func canLimit(dir supervisor.CgroupDir, controller string) bool {
	switch {
	case controller == Memory:
		return slices.ContainsFunc(dir.Settings, func(s supervisor.CgroupSetting) bool {
			return s.File == "memory.limit_in_bytes" || s.File == "memory.max"
		})
	case controller == CPU && dir.V2: // it is not listed unless it had a limit
		_, err := os.Stat(filepath.Join(dir.Path, "cpu.weight"))
		return err == nil
	}
	return slices.Contains(dir.Controllers, controller)
}

// undoLog has the absolute paths and the earlier values of the files that were written.
type undoLog []supervisor.CgroupSetting

func (u *undoLog) apply(dirs []supervisor.CgroupDir, step changeStep) error {
	i := slices.IndexFunc(dirs, func(dir supervisor.CgroupDir) bool { return canLimit(dir, step.controller) })
	if i < 0 {
		return fmt.Errorf("%w on %s", ErrFixed, step.controller)
	}
	dir, settings := dirs[i], step.settings[0]
	if dir.V2 {
		settings = step.settings[1]
	}
	for _, s := range settings {
		err := u.write(filepath.Join(dir.Path, s.File), s.Value)
		if err == nil || s.Optional && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if _, gone := os.Stat(dir.Path); errors.Is(gone, fs.ErrNotExist) {
			return supervisor.ErrNotRunning
		}
		return err
	}
	return nil
}

func (u *undoLog) write(file, value string) error {
	before, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	*u = append(*u, supervisor.CgroupSetting{File: file, Value: string(before)})
	return os.WriteFile(file, []byte(value), 0)
}

func (u *undoLog) undo() {
	for _, s := range slices.Backward(*u) {
		_ = os.WriteFile(s.File, []byte(s.Value), 0) // the kernel has just had that value
	}
}

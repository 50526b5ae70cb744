package proc

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// frozenGroup is the child of an instance's version 2 cgroup in which its processes are frozen.
// Init stays outside, so it can still kill them. Version 1's freezer is not used, because its
// processes survive SIGKILL until they are thawed.
const frozenGroup = "commands"

// unified returns the path of the version 2 cgroup, or "".
func (g Cgroups) unified() string {
	for _, dir := range g {
		if dir.V2 {
			return dir.Path
		}
	}
	return ""
}

// CanFreeze needs Linux 5.2, and a supervisor that thaws and removes the frozen group.
func (g Cgroups) CanFreeze() bool {
	return slices.ContainsFunc(g, func(dir wire.CgroupDir) bool { return dir.Freezer }) &&
		unix.Access(filepath.Join(g.unified(), "cgroup.freeze"), unix.F_OK) == nil
}

// Freeze suspends all processes but init. It does not wait long for one that is blocked in the
// kernel, which freezes when it returns.
func (g Cgroups) Freeze(init int) error {
	frozen := filepath.Join(g.unified(), frozenGroup)
	if err := os.Mkdir(frozen, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := writeCgroup(frozen, "cgroup.freeze", "1"); err != nil {
		return err
	}
	for deadline := time.Now().Add(wire.KillPatience); ; time.Sleep(time.Millisecond) {
		late := time.Now().After(deadline)
		outside := slices.DeleteFunc(ReadPIDs(filepath.Join(g.unified(), "cgroup.procs")), func(pid int) bool { return pid == init || pid == 0 })
		for _, pid := range outside {
			if err := writeCgroup(frozen, "cgroup.procs", strconv.Itoa(pid)); err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
		if done, _ := cgroupKey(frozen, "cgroup.events", "frozen"); late || len(outside) == 0 && done == 1 {
			return nil
		}
	}
}

// Thaw undoes Freeze, if that was called.
func (g Cgroups) Thaw() error {
	if !g.CanFreeze() {
		return nil
	}
	if err := writeCgroup(filepath.Join(g.unified(), frozenGroup), "cgroup.freeze", "0"); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

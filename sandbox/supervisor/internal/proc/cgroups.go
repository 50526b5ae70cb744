package proc

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Cgroups are the control groups of one execution. The shim creates them, moves
// the leader in before it executes anything, and removes them at the end.
type Cgroups []wire.CgroupDir

// Create makes the directories and writes their limits.
func (g Cgroups) Create() error {
	for _, dir := range g {
		if err := os.Mkdir(dir.Path, 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("create cgroup: %w", err)
		}
		for _, s := range dir.Settings {
			err := writeCgroup(dir.Path, s.File, s.Value)
			if err != nil && !(s.Optional && errors.Is(err, fs.ErrNotExist)) {
				return fmt.Errorf("limit cgroup: %w", err)
			}
		}
	}
	return nil
}

// writeCgroup never creates a file: a missing one means a missing controller.
func writeCgroup(dir, file, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return cmp.Or(err, f.Close())
}

// Warm moves the host command into the directory above the first group, which
// has no limits. The first move after a pause waits for an RCU grace period,
// some 10 ms; this one can do so while bubblewrap is busy, and the leader's then
// is quick. On version 2 the directory above can't hold processes. If the move comes
// first, that directory is the root of the sandbox's cgroup namespace.
func (g Cgroups) Warm(pid int) {
	for _, dir := range g {
		if !dir.V2 {
			_ = writeCgroup(filepath.Dir(dir.Path), "cgroup.procs", strconv.Itoa(pid))
			return
		}
	}
}

// Enter moves one process, with a single thread, into all groups.
func (g Cgroups) Enter(pid int) error {
	for _, dir := range g {
		if err := writeCgroup(dir.Path, "cgroup.procs", strconv.Itoa(pid)); err != nil {
			return fmt.Errorf("enter cgroup: %w", err)
		}
	}
	return nil
}

// EnterBeside moves a process under the memory limit that all sandboxes share, but not under the sandbox's own.
func (g Cgroups) EnterBeside(pid int) error {
	dir, found := g.memory()
	if !found {
		return nil
	}
	shared := filepath.Dir(dir.Path)
	if dir.V2 { // only a leaf can have processes
		shared = filepath.Join(shared, "image-servers")
		_ = os.Mkdir(shared, 0o755) // it stays for the next one
	}
	return writeCgroup(shared, "cgroup.procs", strconv.Itoa(pid))
}

// MemoryLeft returns the current limit less the anonymous and shared memory, which the kernel cannot reclaim.
func (g Cgroups) MemoryLeft() (bytes int64, limited bool) {
	dir, found := g.memory()
	if !found {
		return 0, false
	}
	limitFile, key := "memory.limit_in_bytes", "rss"
	if dir.V2 {
		limitFile, key = "memory.max", "anon"
	}
	limit, limited := cgroupNumber(dir.Path, limitFile)
	anonymous, _ := cgroupKey(dir.Path, "memory.stat", key)
	shared, _ := cgroupKey(dir.Path, "memory.stat", "shmem")
	return limit - anonymous - shared, limited
}

func (g Cgroups) memory() (wire.CgroupDir, bool) {
	for _, dir := range g {
		if slices.Contains(dir.Controllers, "memory") {
			return dir, true
		}
	}
	return wire.CgroupDir{}, false
}

// LimitProcesses replaces the limit of the group that has one.
func (g Cgroups) LimitProcesses(limit uint64) error {
	for _, dir := range g {
		if !slices.Contains(dir.Controllers, "pids") {
			continue
		}
		if err := writeCgroup(dir.Path, "pids.max", strconv.FormatUint(limit, 10)); err != nil {
			return fmt.Errorf("limit cgroup: %w", err)
		}
	}
	return nil
}

// PeakMemory in bytes; 0 if no group tells.
func (g Cgroups) PeakMemory() int64 {
	for _, dir := range g {
		file := "memory.max_usage_in_bytes"
		if dir.V2 {
			file = "memory.peak" // since Linux 5.19
		}
		if n, ok := cgroupNumber(dir.Path, file); ok {
			return n
		}
	}
	return 0
}

func cgroupKey(dir, file, key string) (int64, bool) {
	b, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return 0, false
	}
	return findKey(b, key)
}

func findKey(b []byte, key string) (int64, bool) {
	for line := range bytes.Lines(b) {
		f := bytes.Fields(line)
		if len(f) == 2 && string(f[0]) == key {
			n, err := strconv.ParseInt(string(f[1]), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// Kill is the second line behind the end of the pid namespace: whatever is
// still in the groups is killed.
func (g Cgroups) Kill() {
	for _, dir := range g {
		if dir.V2 && writeCgroup(dir.Path, "cgroup.kill", "1") == nil {
			continue
		}
		for _, pid := range ReadPIDs(filepath.Join(dir.Path, "cgroup.procs")) {
			if pid > 1 {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
		}
	}
}

// Remove deletes the groups. A group is busy while the kernel still takes a
// dead process apart, for which no event exists: hence the bounded retries.
func (g Cgroups) Remove() error {
	var errs []error
	for _, dir := range g {
		errs = append(errs, removeCgroup(dir.Path))
	}
	return errors.Join(errs...)
}

func removeCgroup(path string) error {
	for attempt := 0; ; attempt++ {
		err := unix.Rmdir(path)
		if err == unix.EBUSY && unix.Rmdir(filepath.Join(path, frozenGroup)) == nil {
			continue
		}
		if err == nil || err == unix.ENOENT {
			return nil
		}
		if err != unix.EBUSY || attempt == 200 {
			return fmt.Errorf("remove cgroup %s: %w", path, err)
		}
		Cgroups{{Path: path}}.Kill()
		time.Sleep(time.Duration(min(attempt, 10)) * time.Millisecond)
	}
}

// CPUTime in microseconds, where a group tells: each of version 2, and one of
// version 1 that has cpuacct mounted together with cpu.
func (g Cgroups) CPUTime() (user, system int64, ok bool) {
	for _, dir := range g {
		if dir.V2 {
			user, okUser := cgroupKey(dir.Path, "cpu.stat", "user_usec")
			system, okSystem := cgroupKey(dir.Path, "cpu.stat", "system_usec")
			return user, system, okUser && okSystem
		}
		user, okUser := cgroupNumber(dir.Path, "cpuacct.usage_user")
		system, okSystem := cgroupNumber(dir.Path, "cpuacct.usage_sys")
		if okUser && okSystem {
			return user / 1000, system / 1000, true
		}
	}
	return 0, 0, false
}

func cgroupNumber(dir, file string) (int64, bool) {
	b, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	return n, err == nil
}

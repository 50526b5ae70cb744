package shim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// entersItself reports whether the leader moves itself into its cgroups. Moving another
// process takes a host-wide lock, which waits for an RCU grace period and stalls forks.
// Since Linux 6.0, a thread that writes 0 to a v1 tasks file does not take it.
func entersItself(s *wire.Spec) bool {
	var u unix.Utsname
	if !s.Prepared || slices.ContainsFunc(s.Cgroups, func(c wire.CgroupDir) bool { return c.V2 }) || unix.Uname(&u) != nil {
		return false
	}
	return u.Release[0] >= '6' || u.Release[1] != '.'
}

// toEnter returns the cgroups into which the shim must move the leader.
func (s *sandbox) toEnter() proc.Cgroups {
	if entersItself(&s.p.spec) {
		return nil
	}
	return s.cgroups
}

// addTasks creates the cgroups and returns init's descriptors of their tasks files.
func addTasks(t *fdTable, groups proc.Cgroups) (fds []int, err error) {
	if err := groups.Create(); err != nil {
		return nil, err
	}
	for _, dir := range groups {
		f, err := os.OpenFile(filepath.Join(dir.Path, "tasks"), os.O_WRONLY, 0)
		if err != nil {
			return nil, fmt.Errorf("enter cgroup: %w", err)
		}
		fds = append(fds, len(t.files))
		t.add("", f)
	}
	return fds, nil
}

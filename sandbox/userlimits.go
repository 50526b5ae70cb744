package sandbox

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/cgroup"
)

// raiseLimit raises a soft limit of this process, which sandboxes inherit, and returns it.
// Login nodes often have low ones, and Slurm passes them on to a pilot.
func raiseLimit(resource int) uint64 {
	limit := unix.Rlimit{Max: unix.RLIM_INFINITY}
	if unix.Getrlimit(resource, &limit) == nil {
		limit.Cur = limit.Max
		_ = unix.Setrlimit(resource, &limit) // it needs no privilege
	}
	return limit.Max
}

// userThreads returns how many threads a user with an RLIMIT_NPROC can have.
func userThreads(most uint64) uint64 {
	for _, name := range []string{"pid_max", "threads-max"} {
		text, _ := os.ReadFile("/proc/sys/kernel/" + name) // a container may hide it
		if n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
			most = min(most, n)
		}
	}
	return most
}

// sharedProcessLimit returns Spec.SharedProcs for a policy. Before Linux 5.14, RLIMIT_NPROC
// counts all threads of a host user. That is every sandbox of a daemon that is not root,
// and every instance. A quarter of the user's threads stays with the daemon and the supervisors.
func (h *Host) sharedProcessLimit(p Policy) uint64 {
	agentsUser := os.Getuid() == 0 && !p.Serve && p.Root == nil && p.Tmp == ""
	if h.processesByRlimit || h.layout.Has(cgroup.Pids) || agentsUser {
		return 0
	}
	return h.userThreads / 4 * 3
}

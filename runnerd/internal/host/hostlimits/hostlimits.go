// Package hostlimits reads the kernel's limits that instances use up, other than memory and disk space.
package hostlimits

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/runnerd/internal/instance/occupancy"
)

// What an idle container with one process takes.
const (
	threads     = 18
	daemonFiles = 5
	hostFiles   = 60
	pipePages   = 9
	filterBytes = 8 << 10 // its seccomp filter, compiled
)

type host struct {
	files         fs.FS
	root          bool
	arch          string
	pageSize      int64
	nproc, nofile int64
}

// Read returns the limits that apply to this process's instances.
func Read() []occupancy.HostLimit {
	return host{os.DirFS("/"), os.Geteuid() == 0, runtime.GOARCH, int64(os.Getpagesize()), hardLimit(unix.RLIMIT_NPROC), hardLimit(unix.RLIMIT_NOFILE)}.limits()
}

// Hard returns a hard rlimit of this process, which its sandboxes cannot exceed, or 0 if it is unlimited.
func Hard(resource int) int64 {
	if limit := hardLimit(resource); limit < math.MaxInt64 {
		return limit
	}
	return 0
}

func hardLimit(resource int) int64 {
	var limit unix.Rlimit
	_ = unix.Getrlimit(resource, &limit) // it cannot fail
	return int64(min(limit.Max, math.MaxInt64))
}

func (h host) limits() []occupancy.HostLimit {
	all := append(h.cgroupTasks(), h.jit(),
		h.sysctl("kernel.pid_max", threads), h.sysctl("kernel.threads-max", threads), h.sysctl("fs.file-max", hostFiles),
		h.sysctl("user.max_user_namespaces", 2), h.sysctl("user.max_mnt_namespaces", 2),
		occupancy.HostLimit{Name: "ulimit -Hn", Value: h.nofile, Cost: daemonFiles})
	for _, kind := range []string{"net", "pid", "ipc", "uts", "cgroup"} {
		all = append(all, h.sysctl("user.max_"+kind+"_namespaces", 1))
	}
	if !h.root {
		all = append(all, h.sysctl("fs.pipe-user-pages-soft", pipePages), h.sysctl("fs.pipe-user-pages-hard", pipePages),
			occupancy.HostLimit{Name: "ulimit -Hu", Value: h.nproc, Cost: threads})
	}
	// 0 is unknown, unlimited, or a disabled namespace, which the sandbox's probe reports.
	return slices.DeleteFunc(all, func(l occupancy.HostLimit) bool { return l.Value <= 0 })
}

func (h host) text(file string) string {
	text, _ := fs.ReadFile(h.files, file) // it may be hidden
	return strings.TrimSpace(string(text))
}

func (h host) limit(name, file string, cost int64) occupancy.HostLimit {
	value, _ := strconv.ParseInt(h.text(file), 10, 64)
	return occupancy.HostLimit{Name: name, Value: value, Cost: cost}
}

func (h host) sysctl(name string, cost int64) occupancy.HostLimit {
	return h.limit(name, "proc/sys/"+strings.ReplaceAll(name, ".", "/"), cost)
}

// jit is charged in whole pages, and only root can read it. Before Linux 5.16,
// its default on arm64 is as little as a quarter of a region of 128 MiB.
func (h host) jit() occupancy.HostLimit {
	if h.text("proc/sys/net/core/bpf_jit_enable") == "0" {
		return occupancy.HostLimit{}
	}
	l := h.sysctl("net.core.bpf_jit_limit", max(filterBytes, h.pageSize))
	var major, minor int
	_, _ = fmt.Sscanf(h.text("proc/sys/kernel/osrelease"), "%d.%d", &major, &minor) // unknown counts as old
	if l.Value == 0 && h.arch == "arm64" && (major < 5 || major == 5 && minor < 16) {
		l.Value, l.Assumed = 32<<20, true
	}
	return l
}

// cgroupTasks returns pids.max of each enclosing cgroup, which systemd calls TasksMax.
func (h host) cgroupTasks() (all []occupancy.HostLimit) {
	for line := range strings.SplitSeq(h.text("proc/self/cgroup"), "\n") {
		fields := strings.SplitN(line, ":", 3)
		if len(fields) < 3 || fields[1] != "" && fields[1] != "pids" {
			continue
		}
		for group, last := path.Clean("/"+fields[2]), ""; group != last; group, last = path.Dir(group), group {
			all = append(all, h.limit("pids.max (TasksMax) of the daemon's cgroup or a parent", path.Join("sys/fs/cgroup", fields[1], group, "pids.max"), threads))
		}
	}
	return all
}

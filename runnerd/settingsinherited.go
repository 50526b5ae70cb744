package runnerd

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox"
)

// comparedLimits are the resource limits that commands inherit unchanged, by systemd's name.
//
// The supervisor sets those of core files, open files and file size. The kernel derives those of processes and
// pending signals from the host's memory size, and ignores those of resident memory and file locks.
var comparedLimits = map[string]int{
	"LimitAS":       unix.RLIMIT_AS,
	"LimitCPU":      unix.RLIMIT_CPU,
	"LimitDATA":     unix.RLIMIT_DATA,
	"LimitMSGQUEUE": unix.RLIMIT_MSGQUEUE,
	"LimitNICE":     unix.RLIMIT_NICE,
	"LimitRTPRIO":   unix.RLIMIT_RTPRIO,
	"LimitRTTIME":   unix.RLIMIT_RTTIME,
	"LimitSTACK":    unix.RLIMIT_STACK,
}

// inheritedState returns what commands inherit from this process and what can change their results,
// by the name of systemd's setting. Priorities and CPU affinity change only their speed.
func inheritedState(backend string, limitOf func(resource int) unix.Rlimit) map[string]string {
	state := map[string]string{"LimitMEMLOCK": lockedMemoryClass(limitOf(unix.RLIMIT_MEMLOCK).Max)}
	if backend == sandbox.Containerd { // its commands are not the daemon's descendants, and get only this limit
		return state
	}
	for name, resource := range comparedLimits {
		// A command can raise a soft limit up to the hard one, so both count.
		limit := limitOf(resource)
		state[name] = limitText(limit.Cur) + ":" + limitText(limit.Max)
	}
	state["UMask"] = ownUmask()
	personality, _ := os.ReadFile("/proc/self/personality") // empty if it is hidden
	state["Personality"] = strings.TrimSpace(string(personality))
	return state
}

func ownLimit(resource int) (limit unix.Rlimit) {
	_ = unix.Getrlimit(resource, &limit) // it cannot fail
	return limit
}

func limitText(limit uint64) string {
	if limit == unix.RLIM_INFINITY {
		return "infinity"
	}
	return strconv.FormatUint(limit, 10)
}

// lockedMemoryClass hides the amount, which systemd may derive from the host's memory size.
// The daemon raises its soft limit to the hard one.
func lockedMemoryClass(hard uint64) string {
	const kernelDefault = 8 << 20 // 64 KiB before Linux 5.16
	switch {
	case hard == unix.RLIM_INFINITY:
		return "infinity"
	case hard < kernelDefault:
		return "under 8M"
	}
	return "finite (8M or more)"
}

// ownUmask reads /proc, because umask(2) would change the mask for other threads.
func ownUmask() string {
	status, _ := os.ReadFile("/proc/self/status") // empty if it is hidden
	for line := range strings.Lines(string(status)) {
		if mask, found := strings.CutPrefix(line, "Umask:"); found {
			return strings.TrimSpace(mask)
		}
	}
	return ""
}

package sandboxinit

import (
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// becomeParent runs in the forked child of a plan with ownParent, and returns only in the leader.
//
// A program whose parent is process 1 concludes that it has already detached, or that its parent has
// died. Outside a nest, the leader therefore gets a parent that only waits. That process has all
// signals blocked and shares init's descriptors, so it holds no pipe open. It exits without
// reaping, and init then reaps the leader.
//
//go:norace
//go:nosplit
//go:nocheckptr
func becomeParent(p *leaderPlan) {
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno != 0 {
		giveUp(p, stageFork, errno)
	}
	if pid == 0 {
		return
	}
	for errno = unix.EINTR; errno == unix.EINTR; {
		_, _, errno = syscall.RawSyscall6(unix.SYS_WAITID, unix.P_PID, pid, 0, unix.WEXITED|unix.WNOWAIT|unix.WALL, 0, 0)
	}
	for {
		syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
}

// awaitFork returns when the leader has a copy of init's descriptors, or will never get one.
func (p *leaderPlan) awaitFork(parent int) {
	const recheck = 100 // milliseconds
	fds := []unix.PollFd{{Fd: int32(p.reports), Events: unix.POLLIN}}
	for {
		if ready, _ := unix.Poll(fds, recheck); ready > 0 || !alive(parent) {
			return
		}
	}
}

// parentOf returns the process that waits for a leader, or 0 if that is init.
func parentOf(leader int) int {
	if _, parent, err := proc.Identify(leader); err == nil && parent > 1 {
		return parent
	}
	return 0
}

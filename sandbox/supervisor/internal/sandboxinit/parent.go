package sandboxinit

import (
	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// becomeParent runs in the forked child of a plan with ownParent, and returns only in the leader.
//
// A program whose parent is process 1 concludes that it has already detached, or that its parent has
// died. Outside a nest, the leader therefore gets a parent that only waits. That process has all
// signals blocked and shares init's descriptors, so it holds no pipe open. It exits without
// reaping, and init then reaps the leader. It lends its memory to the leader until that one's
// exec, so a command costs at most one copy of init's address space; see loan.
//
//go:norace
//go:nosplit
//go:nocheckptr
func becomeParent(p *leaderPlan) {
	flags := uintptr(unix.SIGCHLD)
	if !p.startsPaused { // the parent of a vfork cannot stop before its child's exec
		flags |= unix.CLONE_VM | unix.CLONE_VFORK
	}
	if errno := forkAndWait(flags); errno != 0 {
		giveUp(p, stageFork, errno)
	}
}

// waitOptions make waitid return at a child's end, and leave it unreaped.
const waitOptions = unix.WEXITED | unix.WNOWAIT | unix.WALL //nolint:unused // the assembly uses it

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

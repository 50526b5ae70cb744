package sandboxinit

import (
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// loan lets a leader's parent, and the leader until its exec, run in init's memory, as posix_spawn
// does. Copying the address space, and the page faults after that, would be most of init's work.
//
// The two processes run on the loan's stack, and may call only functions that are marked nosplit.
// They are as undumpable as init. The plan must stay reachable until the parent has been reaped.
type loan struct {
	stack [loanStack]uint64
	// parent is the id of the leader's parent, once it exists.
	parent int
}

// loanStack, in words, is several times what the linker allows a chain of nosplit functions.
const loanStack = 512

// borrowMemory gives the plan a loan if that is safe. A leader that changes its user or group
// must have a copy, because the kernel then applies fs.suid_dumpable to its memory.
func (p *leaderPlan) borrowMemory() {
	sameUser := p.user == nil || int(p.user.UID) == os.Geteuid() && int(p.user.GID) == os.Getegid()
	if canLend && p.ownParent && !p.startsPaused && sameUser && p.alias == nil {
		p.loan = &loan{}
	}
}

// awaitOwnMemory returns when the leader's exec has succeeded or failed, or if that is slow.
// Linux copies a change of init's oom_score_adj to a leader that is just leaving init's memory, so
// the next start must wait. A leader at its gate is still in its vfork, which exempts it.
func (p *leaderPlan) awaitOwnMemory() {
	const patience = 100 // milliseconds
	fds := []unix.PollFd{{Fd: int32(p.reports), Events: unix.POLLIN}}
	_, _ = unix.Poll(fds, patience) // init has no signal handler that could interrupt it
}

// forkOnLoan needs all signals blocked. It returns only in init.
//
//go:norace
//go:nosplit
//go:nocheckptr
func forkOnLoan(p *leaderPlan) (pid int, errno syscall.Errno) {
	const arguments = 4 // words above the first frame
	top := uintptr(unsafe.Pointer(&p.loan.stack[loanStack-arguments]))
	pid, errno = cloneOnStack(uintptr(unix.SIGCHLD)|unix.CLONE_FILES|unix.CLONE_VM, top, p)
	p.loan.parent = pid
	return pid, errno
}

// becomeChild runs in init's new child, and never returns.
//
//go:noinline
//go:norace
//go:nosplit
func becomeChild(p *leaderPlan) {
	takePlaceInTree(p)
	becomeLeader(p)
}

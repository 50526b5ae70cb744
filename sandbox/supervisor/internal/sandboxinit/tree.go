package sandboxinit

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// planPlaced is planCommand with the command's place in the process tree, and its profile's restrictions.
func planPlaced(c wire.Command, limits []wire.Rlimit, aliases *aliases, below *nest) (*leaderPlan, error) {
	isMain := c.Role == wire.RoleMain
	if isMain && below != nil && c.Profile.ProcessOne == wire.OneIsReaper {
		c.Args = underReaper(c.Args, c.Profile)
	}
	plan, err := planCommand(c, limits, aliases)
	if err != nil {
		return nil, err
	}
	if c.Role != "" && !below.admit(plan, isMain) {
		plan.ownParent = !isMain
	}
	plan.reportsPlace = plan.ownParent || plan.newProc != nil || plan.nest != nil && c.ReportPID
	plan.signals = newMainSignals(c, plan)
	plan.restrict(c.Profile)
	return plan, nil
}

func (p *leaderPlan) forkInPlace() (int, syscall.Errno) {
	if p.nest != nil {
		return p.nest.fork(p)
	}
	pid, errno := fork(p)
	if errno == 0 && p.ownParent {
		p.awaitFork(pid)
	}
	return pid, errno
}

// takePlaceInTree runs in the forked child, and returns only in the leader.
//
//go:noinline
//go:norace
//go:nosplit
//go:nocheckptr
func takePlaceInTree(p *leaderPlan) {
	if p.ownParent {
		becomeParent(p)
	}
	if p.newProc != nil {
		if errno := p.newProc.mount(); errno != 0 {
			giveUp(p, stageProc, errno)
		}
	}
	if p.reportsPlace {
		pid, _, _ := syscall.RawSyscall(unix.SYS_GETPID, 0, 0, 0)
		p.report[0], p.report[1] = stagePlaced, uint32(pid)
		_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, p.failures, uintptr(unsafe.Pointer(&p.report[0])), 8)
	}
}

// awaitPlace takes the id of init's child, and returns init's id of the leader.
func (p *leaderPlan) awaitPlace(child int) (int, error) {
	p.ownPID = child
	if !p.reportsPlace {
		return child, nil
	}
	switch report, found := p.readReport(); {
	case !found: // it was killed
		return 0, p.forkFailure(unix.EINTR)
	case report[0] == stageFork:
		return 0, p.forkFailure(syscall.Errno(report[1]))
	case report[0] == stageProc:
		return 0, &wire.StartFailure{Errno: syscall.Errno(report[1]), What: "mount the main process's /proc"}
	case p.ownParent:
		p.ownPID = int(report[1])
		return p.ownPID, nil
	default:
		p.ownPID = int(report[1])
		return child, nil
	}
}

// forkFailure returns nil for 0.
func (p *leaderPlan) forkFailure(errno syscall.Errno) error {
	switch {
	case errno == 0:
		return nil
	case p.newProc == nil && p.nest.ended():
		return errStopping()
	}
	return &wire.StartFailure{Errno: errno, What: "fork"}
}

// diedWithNest reports whether the leader was killed because the main process has ended.
func (p *leaderPlan) diedWithNest(status syscall.WaitStatus) bool {
	return p.newProc == nil && status.Signal() == unix.SIGKILL && p.nest.ended()
}

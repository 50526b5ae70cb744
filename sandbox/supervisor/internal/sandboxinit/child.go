package sandboxinit

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/bindowner"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// fork clones the calling thread with all signals blocked: no handler of the Go
// runtime may run in the child. As the function neither splits its stack nor,
// between the masks, can be preempted, it stays on one thread by itself.
//
//go:noinline
//go:norace
//go:nosplit
func fork(plan *leaderPlan) (pid int, errno syscall.Errno) {
	all, old := ^uint64(0), uint64(0)
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK,
		uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&old)), 8, 0, 0)
	if plan.loan != nil {
		pid, errno = forkOnLoan(plan)
	} else {
		pid, errno = forkOnCopy(plan)
	}
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK,
		uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
	return pid, errno
}

// forkOnCopy needs all signals blocked. It returns only in init.
//
//go:norace
//go:nosplit
func forkOnCopy(plan *leaderPlan) (int, syscall.Errno) {
	flags := uintptr(unix.SIGCHLD)
	if plan.ownParent {
		flags |= unix.CLONE_FILES
	}
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, flags, 0, 0, 0, 0, 0)
	if pid == 0 && errno == 0 {
		becomeChild(plan)
	}
	return int(pid), errno
}

// becomeLeader runs in the child and never returns. It inherits the default action of every signal; see ignoreSignals.
//
//go:noinline
//go:norace
//go:nosplit
//go:nocheckptr
func becomeLeader(p *leaderPlan) {
	_, _, errno := syscall.RawSyscall(unix.SYS_SETSID, 0, 0, 0)
	if errno == 0 {
		errno = enterCgroups(p)
	}
	if errno != 0 {
		giveUp(p, stageSetup, errno)
	}
	if errno = takeStreams(p); errno != 0 {
		giveUp(p, stageInput, errno)
	}
	if errno = p.caps.apply(); errno != 0 {
		giveUp(p, stageCapabilities, errno)
	}
	for i := range p.limits {
		l := &p.limits[i]
		_, _, errno = syscall.RawSyscall6(unix.SYS_PRLIMIT64, 0, l.resource, uintptr(unsafe.Pointer(&l.value[0])), 0, 0, 0)
		if errno != 0 {
			giveUp(p, stageLimits, errno)
		}
	}
	if stage, errno := takeIdentity(p); errno != 0 {
		giveUp(p, stage, errno)
	}
	if p.noNewPrivileges {
		if _, _, errno = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0, 0); errno != 0 {
			giveUp(p, stageCapabilities, errno)
		}
	}
	if p.control != 0 {
		_, _, errno = syscall.RawSyscall6(unix.SYS_SENDTO, p.control, uintptr(unsafe.Pointer(&p.message[0])), 1, unix.MSG_NOSIGNAL, 0, 0)
		if errno != 0 {
			giveUp(p, stageHandshake, errno)
		}
		n, _, errno := syscall.RawSyscall6(unix.SYS_RECVFROM, p.control, uintptr(unsafe.Pointer(&p.answer[0])), 16, 0, 0, 0)
		if errno != 0 || n == 0 || p.answer[0] != wire.MsgGo {
			giveUp(p, stageHandshake, errno)
		}
	}
	if errno = p.gate.pass(); errno != 0 {
		giveUp(p, stageHandshake, errno)
	}
	syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&p.noMask)), 0, 8, 0, 0)
	if p.image != nil {
		stage, errno := execImage(p)
		giveUp(p, stage, errno)
	}
	if p.dir != nil {
		_, _, errno = syscall.RawSyscall(unix.SYS_CHDIR, uintptr(unsafe.Pointer(p.dir)), 0, 0)
	}
	if errno == 0 {
		errno = checkCwd(p)
	}
	if errno != 0 {
		giveUp(p, stageChdir, errno)
	}
	if errno = p.withheld.dropEffective(); errno != 0 {
		giveUp(p, stageCapabilities, errno)
	}
	giveUp(p, stageExec, execFirst(p))
}

// execFirst tries the candidates as a shell does: the first that exists, and a
// refusal is remembered over a mere absence.
//
//go:norace
//go:nosplit
//go:nocheckptr
func execFirst(p *leaderPlan) syscall.Errno {
	worst := syscall.ENOENT
	for i := range p.paths {
		_, _, errno := syscall.RawSyscall(unix.SYS_EXECVE, uintptr(unsafe.Pointer(p.paths[i])),
			uintptr(unsafe.Pointer(p.argv)), uintptr(unsafe.Pointer(p.envv)))
		switch errno {
		case syscall.ENOENT, syscall.ENOTDIR:
		case syscall.EACCES:
			worst = errno
		default:
			return errno
		}
	}
	return worst
}

//go:norace
//go:nosplit
//go:nocheckptr
func giveUp(p *leaderPlan, stage uint32, errno syscall.Errno) {
	p.report[0], p.report[1] = stage, uint32(errno)
	syscall.RawSyscall(unix.SYS_WRITE, p.failures, uintptr(unsafe.Pointer(&p.report[0])), 8)
	for {
		syscall.RawSyscall(unix.SYS_EXIT_GROUP, 127, 0, 0)
	}
}

// enterCgroups runs in the forked leader, which has one thread.
//
//go:norace
//go:nosplit
//go:nocheckptr
func enterCgroups(p *leaderPlan) syscall.Errno {
	self := byte('0')
	for _, fd := range p.tasks {
		if _, _, errno := syscall.RawSyscall(unix.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(&self)), 1); errno != 0 {
			return errno
		}
	}
	return 0
}

// takeStreams sets the standard streams and the controlling terminal. It
// runs in the forked child, see becomeLeader.
//
//go:norace
//go:nosplit
//go:nocheckptr
func takeStreams(p *leaderPlan) syscall.Errno {
	for to, from := range p.stdio {
		if _, _, errno := syscall.RawSyscall(unix.SYS_DUP3, uintptr(from), uintptr(to), 0); errno != 0 {
			return errno
		}
	}
	if p.terminal {
		if _, _, errno := syscall.RawSyscall(unix.SYS_IOCTL, p.input, unix.TIOCSCTTY, 0); errno != 0 {
			return errno
		}
	}
	for fd := uintptr(0); fd < p.streams; fd++ {
		if _, _, errno := syscall.RawSyscall(unix.SYS_DUP3, p.input, fd, 0); errno != 0 {
			return errno
		}
	}
	return 0
}

// takeIdentity sets the user and the bounding set.
//
//go:norace
//go:nosplit
//go:nocheckptr
func takeIdentity(p *leaderPlan) (stage uint32, errno syscall.Errno) {
	if errno = p.withheld.dropBounding(); errno != 0 {
		return stageCapabilities, errno
	}
	if errno = becomeUser(p); errno != 0 || p.alias == nil {
		return stageUser, errno
	}
	if p.owner != nil {
		if errno = p.owner.keepCapabilities(); errno != 0 {
			return stageCapabilities, errno
		}
	}
	return stageCapabilities, p.withheld.dropBounding() // entering a user namespace has filled it
}

// becomeUser also gives the user its input, which programs open again as /dev/stdin.
//
//go:norace
//go:nosplit
//go:nocheckptr
func becomeUser(p *leaderPlan) (errno syscall.Errno) {
	if p.user == nil {
		return 0
	}
	if p.alias != nil {
		_, _, errno = syscall.RawSyscall(unix.SYS_SETNS, p.aliasFD, unix.CLONE_NEWUSER, 0)
		if errno != 0 || p.owner == nil {
			return errno
		}
	}
	uid, gid := uintptr(p.user.UID), uintptr(p.user.GID)
	if p.streams > 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_FCHOWN, p.input, uid, gid, 0, 0, bindowner.Unreported)
	}
	if groups := p.user.Groups; len(groups) > 0 {
		_, _, errno = syscall.RawSyscall6(unix.SYS_SETGROUPS, uintptr(len(groups)), uintptr(unsafe.Pointer(&groups[0])), 0, 0, 0, p.idTag)
	}
	if errno == 0 {
		_, _, errno = syscall.RawSyscall6(unix.SYS_SETRESGID, gid, gid, gid, 0, 0, p.idTag)
	}
	if errno == 0 {
		_, _, errno = syscall.RawSyscall6(unix.SYS_SETRESUID, uid, uid, uid, 0, 0, p.idTag)
	}
	return errno
}

// checkCwd refuses a working directory outside the sandbox's root, to which a link
// into /proc/self/fd could lead. The kernel reports one as "(unreachable)/...".
//
//go:norace
//go:nosplit
//go:nocheckptr
func checkCwd(p *leaderPlan) syscall.Errno {
	_, _, errno := syscall.RawSyscall(unix.SYS_GETCWD, uintptr(unsafe.Pointer(&p.cwd[0])), unix.PathMax, 0)
	if errno == 0 && p.cwd[0] != '/' {
		return syscall.EACCES
	}
	return errno
}

// execImage runs in the forked leader and returns only on failure. It tries the
// paths as execFirst does.
//
//go:norace
//go:nosplit
//go:nocheckptr
func execImage(p *leaderPlan) (stage uint32, errno syscall.Errno) {
	table, base := p.image, uintptr(unsafe.Pointer(p.image))
	if _, _, errno = syscall.RawSyscall6(unix.SYS_PREAD64, p.imageFD, base, wire.MaxImageBytes, 0, 0, 0); errno != 0 {
		return stageHandshake, errno
	}
	for i := wire.ImageCwd; i < len(table) && uintptr(i) < table[wire.ImageWords]; i++ {
		if table[i] != 0 {
			table[i] += base
		}
	}
	if _, _, errno = syscall.RawSyscall(unix.SYS_CHDIR, table[wire.ImageCwd], 0, 0); errno == 0 {
		errno = checkCwd(p)
	}
	if errno != 0 {
		return stageChdir, errno
	}
	worst := syscall.ENOENT
	for i := wire.ImagePaths; i < len(table) && table[i] != 0; i++ {
		_, _, errno = syscall.RawSyscall(unix.SYS_EXECVE, table[i], table[wire.ImageArgs], table[wire.ImageEnv])
		if errno == syscall.EACCES {
			worst = errno
		} else if errno != syscall.ENOENT && errno != syscall.ENOTDIR {
			return stageExec, errno
		}
	}
	return stageExec, worst
}

// capabilityDrop empties all capability sets of the forked leader. Some builds of
// bubblewrap leave bits in the bounding set, and give init CAP_SETPCAP instead.
type capabilityDrop struct {
	needed bool
	header unix.CapUserHeader
	none   [2]unix.CapUserData
}

func newCapabilityDrop() capabilityDrop {
	d := capabilityDrop{header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}
	var have [2]unix.CapUserData
	d.needed = unix.Capget(&d.header, &have[0]) != nil || have[0].Effective&(1<<unix.CAP_SETPCAP) != 0
	return d
}

// apply runs in the child and must not allocate.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (d *capabilityDrop) apply() (errno syscall.Errno) {
	if !d.needed {
		return 0
	}
	for capability := uintptr(0); errno == 0; capability++ {
		_, _, errno = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, capability, 0, 0, 0, 0)
	}
	if errno != unix.EINVAL { // EINVAL: past the kernel's last capability
		return errno
	}
	_, _, errno = syscall.RawSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&d.header)), uintptr(unsafe.Pointer(&d.none[0])), 0)
	return errno
}

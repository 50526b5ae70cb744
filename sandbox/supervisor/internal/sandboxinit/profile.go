package sandboxinit

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// addUlimits never exceeds a hard limit of init or of the plan.
func (p *leaderPlan) addUlimits(ulimits []wire.Ulimit) {
	for _, u := range ulimits {
		hard := u.Hard
		var own syscall.Rlimit
		if syscall.Getrlimit(u.Resource, &own) == nil {
			hard = min(hard, own.Max)
		}
		for _, l := range p.limits {
			if l.resource == uintptr(u.Resource) {
				hard = min(hard, l.value[1])
			}
		}
		p.limits = append(p.limits, rlimitArg{uintptr(u.Resource), [2]uint64{min(u.Soft, hard), hard}})
	}
}

// restrict applies the rest of a profile.
func (p *leaderPlan) restrict(profile wire.Profile) {
	p.noNewPrivileges = profile.NoNewPrivileges
	// RLIMIT_NPROC counts each user's threads, and root's include init's.
	if profile.MaxProcesses == 0 || p.alias != nil || p.user == nil || p.user.UID != 0 {
		return
	}
	for i, l := range p.limits {
		if l.resource == unix.RLIMIT_NPROC && l.value[0] == profile.ProcessLimit() {
			own, _ := proc.Numbers("/proc/self/task") // without them, the limit is lower
			limit := profile.ProcessLimit() + uint64(len(own))
			p.limits[i].value = [2]uint64{limit, limit}
		}
	}
}

// withheld are the capabilities that a profile takes from a command. Its methods run in the forked leader.
type withheld struct {
	mask   uint64
	header unix.CapUserHeader
	sets   [2]unix.CapUserData
}

// dropBounding keeps any program from gaining them. The leader can still change its user.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (w *withheld) dropBounding() syscall.Errno {
	for capability := range uintptr(64) {
		if w.mask&(1<<capability) == 0 {
			continue
		}
		_, _, errno := syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_CAPBSET_DROP, capability, 0, 0, 0, 0)
		if errno != 0 && errno != unix.EINVAL { // EINVAL: past the kernel's last capability
			return errno
		}
	}
	return 0
}

// dropEffective makes the kernel check the program's own permissions without them.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (w *withheld) dropEffective() syscall.Errno {
	if w.mask == 0 {
		return 0
	}
	w.header.Version = unix.LINUX_CAPABILITY_VERSION_3
	_, _, errno := syscall.RawSyscall(unix.SYS_CAPGET, uintptr(unsafe.Pointer(&w.header)), uintptr(unsafe.Pointer(&w.sets[0])), 0)
	if errno != 0 {
		return errno
	}
	w.sets[0].Effective &^= uint32(w.mask)
	w.sets[1].Effective &^= uint32(w.mask >> 32)
	_, _, errno = syscall.RawSyscall(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&w.header)), uintptr(unsafe.Pointer(&w.sets[0])), 0)
	return errno
}

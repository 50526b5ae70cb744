package supervisor

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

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

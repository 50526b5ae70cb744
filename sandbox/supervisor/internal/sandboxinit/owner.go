package sandboxinit

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// runsAsOwner reports whether a command must be the owner of the mounted files. A user of the image
// who is named, and merely has the same uid, stays separate from root if the mounts are open to all users.
func runsAsOwner(owner *sudo.Owner, user passwd.Account, requested string) bool {
	if owner == nil || user.UID != owner.UID {
		return false
	}
	for name, writable := range owner.Writable {
		needed := os.FileMode(0o004)
		if writable {
			needed = 0o006
		}
		if info, err := os.Stat(name); err != nil || info.Mode()&needed != needed {
			return true
		}
	}
	number, _, _ := strings.Cut(requested, ":")
	return number == fmt.Sprint(owner.UID) || owner.UID >= userns.Size
}

const (
	// homeCapabilities let the owner use what the image's user with its uid owns, which appears as root's.
	homeCapabilities = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER
	// sudoCapabilities let Skerry's sudo exchange the two numbers again.
	sudoCapabilities = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETFCAP
	// noSetuidFixup is the secure bit that makes access(2) count capabilities.
	noSetuidFixup = 1 << 2
)

// ownerPlan has the ambient capabilities of the owner's command.
type ownerPlan struct {
	mask   uint32
	header unix.CapUserHeader
	sets   [2]unix.CapUserData
}

func newOwnerPlan(owner *sudo.Owner, dropped uint64) *ownerPlan {
	p := &ownerPlan{header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}
	if owner.InImage() {
		p.mask = homeCapabilities | sudoCapabilities&^uint32(dropped)
	}
	until := p.mask | 1<<unix.CAP_SETPCAP // the exec drops that one
	p.sets[0] = unix.CapUserData{Effective: until, Permitted: until, Inheritable: p.mask}
	return p
}

// keepCapabilities runs in the forked leader, after it has entered the namespace.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (p *ownerPlan) keepCapabilities() (errno syscall.Errno) {
	_, _, errno = syscall.RawSyscall6(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&p.header)), uintptr(unsafe.Pointer(&p.sets[0])), 0, 0, 0, 0)
	if errno == 0 {
		_, _, errno = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_SECUREBITS, noSetuidFixup, 0, 0, 0, 0)
	}
	for capability := uintptr(0); errno == 0 && capability < 32; capability++ {
		if p.mask&(1<<capability) != 0 {
			_, _, errno = syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, capability, 0, 0, 0)
		}
	}
	return errno
}

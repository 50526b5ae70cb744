package sandboxinit

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/bindowner"
	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
)

// ownerCallsFlag, before init's other arguments, names the descriptor for bindowner.Watch.
const ownerCallsFlag = "--owner-calls"

// reportOwnerCalls loads the filter of package bindowner if the sandbox needs it, and returns init's arguments for that.
func reportOwnerCalls() ([]string, error) {
	owner := sudo.ReadConfig().Owner
	if owner == nil {
		return nil, nil
	}
	if !isInOwnDirectory(os.Args[0]) { // init runs that path with CAP_SYS_PTRACE
		return nil, fmt.Errorf("a mount covers %s; remove the image's link that leads there", os.Args[0])
	}
	listener, err := bindowner.LoadFilter(owner)
	if err != nil || listener < 0 {
		return nil, err
	}
	_, err = unix.FcntlInt(uintptr(listener), unix.F_SETFD, 0)
	return []string{ownerCallsFlag, strconv.Itoa(listener)}, err
}

// isInOwnDirectory needs the working directory that changeRoot leaves. A mount point cannot be replaced later.
func isInOwnDirectory(name string) bool {
	dir, err1 := os.Lstat(path.Dir(name))
	ownDir, err2 := os.Stat(".")
	return err1 == nil && err2 == nil && os.SameFile(dir, ownDir)
}

// watchOwnerCalls returns the rest of init's arguments.
func watchOwnerCalls(args []string) []string {
	if len(args) < 2 || args[0] != ownerCallsFlag {
		return args
	}
	listener, _ := strconv.Atoi(args[1]) // Enter has written it
	unix.CloseOnExec(listener)
	go bindowner.Watch(listener)
	return args[2:]
}

// runsAsOwner reports whether a command must be the owner of the mounted files.
func runsAsOwner(owner *sudo.Owner, user passwd.Account, requested string) bool {
	if owner == nil || user.UID != owner.UID {
		return false
	}
	number, _, _ := strings.Cut(requested, ":")
	return number == fmt.Sprint(owner.UID) || !owner.HasNamesake()
}

// ownerTag returns the sixth argument of the calls that set a leader's ids. Only another user
// with the owner's group needs them reported.
func ownerTag(owner *sudo.Owner, user passwd.Account) uintptr {
	if owner != nil && user.UID != owner.UID && (user.GID == owner.GID || slices.Contains(user.Groups, owner.GID)) {
		return 0
	}
	return bindowner.Unreported
}

// noSetuidFixup is the secure bit that makes access(2) count capabilities.
const noSetuidFixup = 1 << 2

// ownerPlan has the ambient capabilities of the owner's command.
type ownerPlan struct {
	mask   uint32
	header unix.CapUserHeader
	sets   [2]unix.CapUserData
}

func newOwnerPlan(owner *sudo.Owner, dropped uint64) *ownerPlan {
	p := &ownerPlan{header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}
	if owner.InImage() {
		p.mask = sudo.HomeCapabilities | sudo.SudoCapabilities&^uint32(dropped)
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

package sandboxinit

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// nestFlag, before init's other arguments, names a descriptor with a nestPermit.
const nestFlag = "--nest"

// nestPermit lets init make a nest, although it has the same seccomp filter as its commands.
//
// That takes CAP_SYS_ADMIN, which init has and no program that it executes gets. It also takes
// unshare and mount, which the filter allows only with Password as their unused last argument.
// Only init knows that, and no command can read init's memory or the filter.
type nestPermit struct {
	wire.Nest
	Password uint64 `json:"password"`
}

// permitNest runs in Enter, before confine. It changes the filter and returns init's further arguments.
func permitNest(e *wire.Entry) ([]string, error) {
	var random [8]byte
	if _, err := unix.Getrandom(random[:], 0); err != nil {
		return nil, os.NewSyscallError("getrandom", err)
	}
	permit := nestPermit{Nest: *e.Nest, Password: binary.NativeEndian.Uint64(random[:])}
	e.Filter = slices.Concat(allowWithPassword(permit.Password), e.Filter)
	file, err := wire.JSONFile("nest", permit)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	fd, err := unix.Dup(int(file.Fd())) // the copy survives the exec
	return []string{nestFlag, strconv.Itoa(fd)}, err
}

// allowWithPassword returns instructions that precede a filter, and leave all other calls to it.
func allowWithPassword(password uint64) []byte {
	const (
		load, equal           = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		number, arch, lastArg = 0, 4, 56 // offsets in struct seccomp_data
	)
	native := uint32(unix.AUDIT_ARCH_X86_64)
	if runtime.GOARCH == "arm64" {
		native = unix.AUDIT_ARCH_AARCH64
	}
	program := [...]unix.SockFilter{
		{Code: load, K: arch},
		{Code: equal, K: native, Jf: 9},
		{Code: load, K: number},
		{Code: equal, K: unix.SYS_CAPSET, Jt: 2}, // which the filter fakes with one id
		{Code: equal, K: unix.SYS_UNSHARE, Jt: 1},
		{Code: equal, K: unix.SYS_MOUNT, Jf: 5},
		{Code: load, K: lastArg},
		{Code: equal, K: uint32(password), Jf: 3},
		{Code: load, K: lastArg + 4},
		{Code: equal, K: uint32(password >> 32), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(&program)), unsafe.Sizeof(program))
}

// passAdmin makes the calling thread keep CAP_SYS_ADMIN through an exec, without the bounding set.
func passAdmin() error {
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	sets[0].Inheritable |= 1 << unix.CAP_SYS_ADMIN
	return os.NewSyscallError("capset", unix.Capset(&header, &sets[0]))
}

// stopPassingAdmin undoes passAdmin for all threads, so that every later exec drops the capability.
func (p nestPermit) stopPassingAdmin() error {
	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	if err := unix.Capget(&header, &sets[0]); err != nil {
		return os.NewSyscallError("capget", err)
	}
	sets[0].Inheritable &^= 1 << unix.CAP_SYS_ADMIN
	_, _, errno := syscall.AllThreadsSyscall6(unix.SYS_CAPSET, uintptr(unsafe.Pointer(&header)), uintptr(unsafe.Pointer(&sets[0])), 0, 0, 0, uintptr(p.Password))
	if errno != 0 {
		return os.NewSyscallError("capset", errno)
	}
	if err := unix.Capget(&header, &sets[0]); err != nil || sets[0].Inheritable&(1<<unix.CAP_SYS_ADMIN) != 0 {
		return errors.Join(errors.New("capset had no effect"), err)
	}
	return nil
}

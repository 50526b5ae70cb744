// Command oldkernel runs a program with only the system calls of Linux 4.19, for
// tests. It needs root. /proc, cgroups and the reported version stay the host's.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Offsets in struct seccomp_data.
const (
	callNumber    = 0
	thirdArgument = 32
)

// filter relies on pidfd_send_signal being the first call added after 4.19.
var filter = []bpf.Instruction{
	bpf.LoadAbsolute{Off: callNumber, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpLessThan, Val: unix.SYS_PIDFD_SEND_SIGNAL, SkipTrue: 1},
	bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.SYS_GETSOCKOPT, SkipTrue: 3},
	bpf.LoadAbsolute{Off: thirdArgument, Size: 4},
	bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.SO_PEERPIDFD, SkipTrue: 1},
	bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(unix.ENOPROTOOPT)},
	bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW},
}

func main() {
	fmt.Fprintln(os.Stderr, "oldkernel:", run(os.Args[1:]))
	os.Exit(1)
}

// run returns only if it fails.
func run(argv []string) error {
	if len(argv) == 0 {
		return errors.New("usage: oldkernel PROGRAM [ARG...]")
	}
	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	raw, err := bpf.Assemble(filter)
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	program := unix.SockFprog{Len: uint16(len(raw)), Filter: (*unix.SockFilter)(unsafe.Pointer(&raw[0]))}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("load the seccomp filter: %w", errno)
	}
	if _, err := unix.PidfdOpen(os.Getpid(), 0); !errors.Is(err, unix.ENOSYS) {
		return errors.New("the filter does not hide pidfd_open")
	}
	return unix.Exec(path, argv, os.Environ())
}

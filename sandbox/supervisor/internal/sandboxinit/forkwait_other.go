//go:build !amd64 && !arm64

package sandboxinit

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// forkAndWait always gives the child a copy of the memory, because the parent needs its stack.
//
//go:norace
//go:nosplit
func forkAndWait(flags uintptr) syscall.Errno {
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, flags&^(unix.CLONE_VM|unix.CLONE_VFORK), 0, 0, 0, 0, 0)
	if errno != 0 || pid == 0 {
		return errno
	}
	for errno = unix.EINTR; errno == unix.EINTR; {
		_, _, errno = syscall.RawSyscall6(unix.SYS_WAITID, unix.P_PID, pid, 0, waitOptions, 0, 0)
	}
	for {
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
}

package sandboxinit

import (
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// scopeABI is the version of Landlock, from Linux 6.12, that can scope sockets.
const scopeABI = 6

// scopeSockets keeps the processes that this goroutine forks from connecting to abstract Unix
// sockets other than their own. It does nothing on a kernel that cannot.
func scopeSockets() error {
	abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	if errno != 0 || abi < scopeABI {
		return nil //nolint:nilerr // the kernel has no Landlock
	}
	runtime.LockOSThread() // Landlock restricts one thread
	attr := unix.LandlockRulesetAttr{Scoped: unix.LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET}
	fd, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr), 0)
	if errno == 0 {
		_, _, errno = unix.Syscall(unix.SYS_LANDLOCK_RESTRICT_SELF, fd, 0, 0)
		unix.Close(int(fd))
	}
	if errno != 0 {
		return &wire.StartFailure{Errno: errno, What: "restrict abstract sockets"}
	}
	return nil
}

// restartScoped starts init again, so that all of its threads share one restriction.
func restartScoped(args []string) error {
	if err := scopeSockets(); err != nil {
		return err
	}
	return unix.Exec(os.Args[0], append([]string{os.Args[0], "init"}, args...), os.Environ())
}

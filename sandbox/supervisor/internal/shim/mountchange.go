package shim

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// errMountClosed means that the daemon's user may not walk to a mount point. The
// command, which has no more rights, cannot reach it either.
var errMountClosed = errors.New("the mount point is not accessible")

// mountChange is a series of mount(2) calls in another mount namespace. A forked child
// makes them, because only a single-threaded process can join a user namespace.
type mountChange struct {
	namespaces []uintptr // descriptors, joined in order
	calls      []mountCall
	sysctl     []byte // if set, a NUL-terminated path to write value to instead
	value      []byte
	// unshare, if set, has the flags of namespaces to make instead. The child then stays, as
	// pid, until the write end of the pipe hold is closed.
	unshare uintptr
	hold    [2]uintptr
	pid     int
	report  uintptr // pipe for result
	result  [2]byte // errno, and 1 if the path lookup caused it
}

type mountCall struct {
	point, data *byte
	flags       uintptr
	mode        uintptr // set on the mount's root afterwards, unless zero
}

// changeMount sets the flags or propagation of a mount in pid's namespace.
func changeMount(pid int, point string, flags uintptr, deadline time.Time) error {
	name, err := unix.BytePtrFromString(point)
	if err != nil {
		return err
	}
	return changeMounts(pid, []mountCall{{point: name, flags: flags}}, os.Geteuid() != 0, deadline)
}

func changeMounts(pid int, calls []mountCall, joinUserns bool, deadline time.Time) error {
	mounts, err := unix.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open mount namespace: %w", err)
	}
	defer unix.Close(mounts)
	c := &mountChange{namespaces: []uintptr{uintptr(mounts)}, calls: calls}
	if joinUserns {
		// An ordinary user has every capability in a user namespace that it owns.
		owner, err := unix.IoctlRetInt(mounts, unix.NS_GET_USERNS)
		if err != nil {
			return fmt.Errorf("open user namespace: %w", err)
		}
		defer unix.Close(owner)
		c.namespaces = []uintptr{uintptr(owner), uintptr(mounts)}
	}
	return c.run(deadline)
}

// run gets the result through a pipe, since the reaper may collect the child first.
func (c *mountChange) run(deadline time.Time) error {
	results, report, err := os.Pipe()
	if err != nil {
		return err
	}
	defer results.Close()
	c.report = report.Fd()
	child, errno := c.fork()
	runtime.KeepAlive(c)
	report.Close()
	if errno != 0 {
		return fmt.Errorf("fork: %w", errno)
	}
	_ = results.SetReadDeadline(deadline) // pipes support it
	if _, err := results.Read(c.result[:]); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) { // a hung network file system
			_ = unix.Kill(child, unix.SIGKILL)
		}
		return fmt.Errorf("wait for mount: %w", err)
	}
	if c.pid = child; c.unshare == 0 { // the reaper collects one that stays
		_, _ = unix.Wait4(child, nil, 0, nil)
	}
	switch errno := syscall.Errno(c.result[0]); {
	case errno == unix.EACCES && c.result[1] == 1:
		return errMountClosed
	case errno != 0:
		return errno
	}
	return nil
}

// fork blocks all signals, so that no handler of the Go runtime runs in the child.
//
//go:noinline
//go:norace
//go:nosplit
func (c *mountChange) fork() (int, syscall.Errno) {
	all, old := ^uint64(0), uint64(0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&old)), 8, 0, 0)
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if pid == 0 && errno == 0 {
		c.result[0] = byte(c.apply())
		_, _, _ = syscall.RawSyscall(unix.SYS_WRITE, c.report, uintptr(unsafe.Pointer(&c.result[0])), 2)
		if c.unshare != 0 {
			_, _, _ = syscall.RawSyscall(unix.SYS_CLOSE, c.hold[1], 0, 0)
			_, _, _ = syscall.RawSyscall(unix.SYS_READ, c.hold[0], uintptr(unsafe.Pointer(&c.result[0])), 1)
		}
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
	return int(pid), errno
}

// apply runs in the child and must not allocate.
//
//go:norace
//go:nosplit
//go:nocheckptr
func (c *mountChange) apply() syscall.Errno {
	for _, fd := range c.namespaces {
		if _, _, errno := syscall.RawSyscall(unix.SYS_SETNS, fd, 0, 0); errno != 0 {
			return errno
		}
	}
	if c.unshare != 0 {
		_, _, errno := syscall.RawSyscall(unix.SYS_UNSHARE, c.unshare, 0, 0)
		return errno
	}
	if len(c.sysctl) > 0 && len(c.value) > 0 {
		fd, _, errno := syscall.RawSyscall(unix.SYS_OPENAT, 0, uintptr(unsafe.Pointer(&c.sysctl[0])), unix.O_WRONLY)
		if errno == 0 {
			_, _, errno = syscall.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&c.value[0])), uintptr(len(c.value)))
		}
		return errno
	}
	for i := range c.calls {
		call := &c.calls[i]
		// A separate lookup tells a closed path from a security module's refusal.
		if _, _, errno := syscall.RawSyscall(unix.SYS_OPENAT, 0, uintptr(unsafe.Pointer(call.point)), unix.O_PATH); errno != 0 {
			c.result[1] = 1
			return errno
		}
		_, _, errno := syscall.RawSyscall6(unix.SYS_MOUNT, 0, uintptr(unsafe.Pointer(call.point)), 0, call.flags, uintptr(unsafe.Pointer(call.data)), 0)
		if errno == 0 && call.mode != 0 {
			_, _, errno = syscall.RawSyscall(unix.SYS_FCHMODAT, 0, uintptr(unsafe.Pointer(call.point)), call.mode)
		}
		if errno != 0 {
			return errno
		}
	}
	return 0
}

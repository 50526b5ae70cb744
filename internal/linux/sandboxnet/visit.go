package sandboxnet

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// socketKind has the arguments of socket(2).
type socketKind [3]uintptr

// visit creates sockets in another network namespace. A forked child makes them, because only a
// process with one thread can change its user namespace. It shares the caller's descriptors.
type visit struct {
	join    []uintptr // descriptors of namespaces, in order
	unshare uintptr   // flags of namespaces to create
	kinds   []socketKind
	// results is shared memory. It gets an errno, and then the descriptors.
	results []uintptr
}

// enterNamespace is openSockets with an error for people.
func enterNamespace(namespace *os.File, kinds []socketKind) ([]int, error) {
	fds, err := openSockets(namespace, kinds)
	if errors.Is(err, unix.ENOSPC) {
		return nil, errors.New("the host has reached user.max_net_namespaces or user.max_user_namespaces")
	}
	if err != nil {
		return nil, fmt.Errorf("enter a network namespace: %w", err)
	}
	return fds, nil
}

// openSockets creates sockets in a network namespace, or in a new one if that is nil.
func openSockets(namespace *os.File, kinds []socketKind) ([]int, error) {
	v := &visit{kinds: kinds}
	switch root := os.Geteuid() == 0; {
	case namespace == nil && root:
		v.unshare = unix.CLONE_NEWNET
	case namespace == nil:
		v.unshare = unix.CLONE_NEWNET | unix.CLONE_NEWUSER
	case root:
		v.join = []uintptr{namespace.Fd()}
	default:
		owner, err := unix.IoctlRetInt(int(namespace.Fd()), unix.NS_GET_USERNS)
		if err != nil {
			return nil, os.NewSyscallError("open the owner", err)
		}
		defer unix.Close(owner)
		v.join = []uintptr{uintptr(owner), namespace.Fd()}
	}
	defer runtime.KeepAlive(namespace)
	return v.run()
}

func (v *visit) run() (fds []int, err error) {
	count := 1 + len(v.kinds)
	shared, err := unix.Mmap(-1, 0, count*unix.SizeofPtr, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	defer func() { _ = unix.Munmap(shared) }()
	v.results = unsafe.Slice((*uintptr)(unsafe.Pointer(&shared[0])), count)
	v.results[0] = uintptr(unix.EINTR) // if the child is killed
	child, errno := v.fork()
	if errno != 0 {
		return nil, os.NewSyscallError("fork", errno)
	}
	for err = unix.EINTR; err == unix.EINTR; { //nolint:errorlint // a plain errno
		_, err = unix.Wait4(child, nil, 0, nil) // ECHILD: the supervisor's reaper was first
	}
	if v.results[0] != 0 {
		return nil, syscall.Errno(v.results[0])
	}
	for _, fd := range v.results[1:] {
		fds = append(fds, int(fd))
	}
	return fds, nil
}

// fork blocks all signals, so that no handler of the Go runtime runs in the child.
//
//go:noinline
//go:norace
//go:nosplit
func (v *visit) fork() (int, syscall.Errno) {
	all, old := ^uint64(0), uint64(0)
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&old)), 8, 0, 0)
	pid, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if pid == 0 && errno == 0 && len(v.results) > 0 {
		results := v.results
		results[0] = uintptr(v.apply(results[1:]))
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, 0, 0, 0)
	}
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
	return int(pid), errno
}

// apply runs in the child and must not allocate.
//
//go:norace
//go:nosplit
func (v *visit) apply(fds []uintptr) (errno syscall.Errno) {
	for _, fd := range v.join {
		if _, _, errno = syscall.RawSyscall(unix.SYS_SETNS, fd, 0, 0); errno != 0 {
			return errno
		}
	}
	_, _, errno = syscall.RawSyscall(unix.SYS_UNSHARE, v.unshare, 0, 0)
	for i, kind := range v.kinds {
		if errno == 0 && i < len(fds) {
			fds[i], _, errno = syscall.RawSyscall(unix.SYS_SOCKET, kind[0], kind[1]|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, kind[2])
		}
	}
	return errno
}

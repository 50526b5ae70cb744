package bindowner

import (
	"io"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Command is the subcommand of runnerd-shim that must call Serve.
const Command = "owner"

// The descriptors that Serve inherits.
const (
	listenerFD = 3
	// Serve writes to progressFD once it has received a call.
	progressFD = 4
)

// listener is the descriptor from which reported calls are read.
type listener int

// report is struct seccomp_notif. The thread waits for a response.
type report struct {
	id           uint64
	tid, _       uint32
	number, arch uint32
	_            uint64
	args         [6]uint64
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	errno int32
	flags uint32
}

func (l listener) ioctl(request uintptr, data unsafe.Pointer) error {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(l), request, uintptr(data))
		if errno == 0 {
			return nil
		}
		if errno != unix.EINTR {
			return errno
		}
	}
}

func (l listener) hasReport() bool {
	fds := []unix.PollFd{{Fd: int32(l), Events: unix.POLLIN}}
	for {
		if _, err := unix.Poll(fds, 0); err != unix.EINTR {
			return fds[0].Revents&unix.POLLIN != 0
		}
	}
}

// receive fails if a signal has interrupted the call.
func (l listener) receive() (r report, err error) {
	err = l.ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&r))
	return r, err
}

// isWaiting reports whether the thread is still in that call.
func (l listener) isWaiting(r report) bool {
	const idValid = 0x80082102 // the first number of SECCOMP_IOCTL_NOTIF_ID_VALID, which all kernels accept
	return l.ioctl(idValid, unsafe.Pointer(&r.id)) == nil
}

// respond ends the call without making it.
func (l listener) respond(r report, errno unix.Errno) {
	_ = l.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: r.id, errno: -int32(errno)})) // the thread may have left
}

// proceed lets the kernel make the call. It returns false before Linux 5.5, which cannot do that.
func (l listener) proceed(r report) bool {
	return l.ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: r.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE})) != unix.EINVAL //nolint:errorlint // a bare errno
}

// Watch runs Serve in a child whenever a call waits at the descriptor of LoadFilter. It does not
// return. The caller needs CAP_SYS_PTRACE, and must reap the children.
func Watch(fd int) {
	l := listener(fd)
	_ = unix.SetNonblock(fd, true) // so that the runtime's poller takes it
	file := os.NewFile(uintptr(fd), "seccomp")
	defer file.Close()
	raw, err := file.SyscallConn()
	for err == nil {
		err = raw.Read(func(uintptr) bool { return l.hasReport() })
		if err != nil || l.runServer() || !l.hasReport() {
			continue
		}
		if r, err := l.receive(); err == nil { // the sandbox is at its limit on processes or memory
			l.respond(r, unix.EAGAIN)
		}
	}
}

// runServer reports whether the server has received a call.
func (l listener) runServer() bool {
	progress, theirs, err := os.Pipe()
	if err != nil {
		return false
	}
	defer progress.Close()
	const closed = ^uintptr(0)
	files := []uintptr{closed, closed, closed, listenerFD: uintptr(l), progressFD: theirs.Fd()}
	_, err = syscall.ForkExec(os.Args[0], []string{os.Args[0], Command}, &syscall.ProcAttr{Env: []string{"GOMAXPROCS=1"}, Files: files})
	theirs.Close()
	written, _ := io.Copy(io.Discard, progress) // it ends with the server
	return err == nil && written > 0
}

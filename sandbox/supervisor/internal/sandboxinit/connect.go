package sandboxinit

import (
	"errors"
	"os"
	"reflect"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// answerConnect does in init what the shim asks for, without holding up
// anything else there.
func answerConnect(control int, q wire.ConnectRequest, onlyOwnPorts bool) {
	if onlyOwnPorts && !ownsPort(q.Port) {
		_ = wire.Send(control, wire.ConnectAnswer{ID: q.ID, Errno: unix.ECONNREFUSED}.Encode())
		return
	}
	f, err := dialLoopback(q.Port)
	if err == nil {
		defer f.Close()
		raw, rerr := f.SyscallConn()
		if err = rerr; err == nil {
			sent := raw.Control(func(fd uintptr) { err = wire.Send(control, wire.ConnectAnswer{ID: q.ID}.Encode(), int(fd)) })
			err = errors.Join(err, sent)
		}
	}
	if err == nil {
		return
	}
	errno := errnoOf(err)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		errno = unix.ETIMEDOUT
	}
	_ = wire.Send(control, wire.ConnectAnswer{ID: q.ID, Errno: errno}.Encode())
}

// dialLoopback tries both loopback addresses and gives the first one's error.
func dialLoopback(port uint16) (*os.File, error) {
	f, err := dial(unix.AF_INET, &unix.SockaddrInet4{Port: int(port), Addr: [4]byte{127, 0, 0, 1}})
	if err == nil {
		return f, nil
	}
	six := &unix.SockaddrInet6{Port: int(port)}
	six.Addr[15] = 1
	if f, err6 := dial(unix.AF_INET6, six); err6 == nil {
		return f, nil
	}
	return nil, err
}

func dial(family int, to unix.Sockaddr) (*os.File, error) {
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	err = unix.Connect(fd, to)
	f := os.NewFile(uintptr(fd), "forward")
	if errors.Is(err, unix.EINPROGRESS) {
		err = awaitConnected(f)
	}
	if err == nil && reachedItself(f) {
		err = unix.ECONNREFUSED
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// reachedItself: where nothing listens on a port that the kernel gives to clients
// as well, a socket can be given that very port and connect to itself.
func reachedItself(f *os.File) (itself bool) {
	raw, err := f.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) {
		here, err := unix.Getsockname(int(fd))
		if err != nil {
			return
		}
		there, err := unix.Getpeername(int(fd))
		itself = err == nil && reflect.DeepEqual(here, there)
	})
	return itself
}

func awaitConnected(f *os.File) error {
	if err := f.SetWriteDeadline(time.Now().Add(wire.ConnectLimit)); err != nil {
		return err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = raw.Write(func(fd uintptr) bool {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}
		if n, perr := unix.Poll(ready, 0); perr != nil || n == 0 {
			return false
		}
		code, serr := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR)
		switch {
		case serr != nil:
			result = serr
		case code != 0:
			result = syscall.Errno(code)
		}
		return true
	})
	return errors.Join(err, result)
}

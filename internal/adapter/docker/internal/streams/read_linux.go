package streams

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// awaitRead returns when the peer of a Unix socket has read all that was sent, or has gone.
func awaitRead(conn net.Conn) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := socket.SyscallConn()
	for began := time.Now(); err == nil && time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
		unread := 0
		err = raw.Control(func(fd uintptr) { unread, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
		if unread == 0 {
			return
		}
	}
}

// hasHungUp reports whether the peer of a Unix socket has closed both directions.
func hasHungUp(conn net.Conn) (hungUp bool) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // it fails if this side has closed the connection
		polled := []unix.PollFd{{Fd: int32(fd)}}
		_, err := unix.Poll(polled, 0)
		hungUp = err == nil && polled[0].Revents&unix.POLLHUP != 0
	})
	return hungUp
}

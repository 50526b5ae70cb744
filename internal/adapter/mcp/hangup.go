//go:build unix

package mcp

import (
	"io"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hangupPoll is how often the output is checked after the input has ended.
const hangupPoll = 10 * time.Millisecond

// hungUp reports whether out is a pipe, socket or terminal that has no reader.
func hungUp(out io.Writer) bool {
	file, ok := out.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := file.SyscallConn()
	if err != nil {
		return false
	}
	gone := false
	err = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd)}}
		_, err := unix.Poll(fds, 0)
		gone = err == nil && fds[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0
	})
	return gone || err != nil
}

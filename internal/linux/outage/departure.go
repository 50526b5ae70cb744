package outage

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// endIfLeft reports whether the daemon at the other end has left or is exiting. If so, a reader gets
// the queued messages and then the end of the connection.
func endIfLeft(daemon *os.File) (left bool) {
	raw, err := daemon.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			// In this order, a daemon that goes from one state to the other is not missed.
			if left = peerExits(int(fd)) || peerClosed(int(fd)); left {
				_ = unix.Shutdown(int(fd), unix.SHUT_RD) // the socket is connected
			}
		})
	}
	return left || err != nil // the reader has already closed it
}

func peerClosed(conn int) bool {
	polled := []unix.PollFd{{Fd: int32(conn), Events: unix.POLLRDHUP}}
	for {
		if _, err := unix.Poll(polled, 0); !errors.Is(err, unix.EINTR) {
			return polled[0].Revents != 0
		}
	}
}

// peerExits reports whether the process that connected is exiting or gone. The kernel sets the flag in all of
// its threads before it closes the first descriptor.
func peerExits(conn int) bool {
	const statFlags, flagExiting = 6, 4 // PF_EXITING
	peer, err := unix.GetsockoptUcred(conn, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil || peer.Pid == 0 { // it is in another PID namespace
		return false
	}
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", peer.Pid)) // it may be gone or hidden
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= statFlags {
		return errors.Is(unix.Kill(int(peer.Pid), 0), unix.ESRCH)
	}
	flags, _ := strconv.ParseUint(fields[statFlags], 10, 64) // the kernel writes a number
	return flags&flagExiting != 0
}

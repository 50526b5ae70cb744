package nshold

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Command is the subcommand of runnerd-shim that calls Main.
const Command = "namespaces"

// checkEvery is how often the holder checks whether it is still needed.
const checkEvery = time.Second

// Main is "runnerd-shim namespaces SOCKET", whose standard input listens on that path. It returns a minute
// after the last daemon and supervisor have disconnected, or when the socket has been removed.
func Main(socket string) error { return new(holder).serve(unix.Stdin, socket) }

func (h *holder) serve(listener int, socket string) error {
	bound, err := os.Stat(socket)
	if err != nil {
		return err
	}
	if err := unix.SetNonblock(listener, true); err != nil {
		return err
	}
	for {
		_, _ = unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, int(checkEvery.Milliseconds())) // accept has the result
		conn, _, err := unix.Accept4(listener, unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		if err == nil {
			h.admit(conn)
			continue
		}
		if !errors.Is(err, unix.EAGAIN) { // out of descriptors; a waiting message holds its namespace too
			time.Sleep(100 * time.Millisecond)
		}
		if !h.needed() || replaced(socket, bound) {
			return nil
		}
	}
}

// replaced reports whether path is missing, or is another file than bound.
func replaced(path string, bound os.FileInfo) bool {
	now, err := os.Stat(path)
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	return !os.SameFile(now, bound)
}

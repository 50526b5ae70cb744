package supervisor

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// relays reports whether the command's shim accepts wire.AskRelay. That of an older release would never respond.
func (h *Handle) relays() bool {
	if h.instanceDir == "" || h.end.done() {
		return false
	}
	id, _, _ := execdir.ReadIdentity(h.instanceDir) // an instance that has ended may have none
	return id.Relays
}

// relay connects to the shim of a command that has no socket.
func (e *shimEnd) relay() (int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(pair[1])
	if err := e.send(wire.AskRelay, pair[1]); err != nil {
		unix.Close(pair[0])
		return -1, err
	}
	return pair[0], nil
}

// send returns errNoAnswer if the connection has been closed.
func (e *shimEnd) send(request string, file int) error {
	raw, err := e.conn.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Write(func(fd uintptr) bool {
		err = wire.Send(int(fd), []byte(request), file)
		return !errors.Is(err, unix.EAGAIN)
	})
	if closed != nil {
		return errNoAnswer
	}
	return err
}

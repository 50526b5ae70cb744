package shim

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// door is where init comes in, once. The socket's name appears only when all is
// ready to serve it, and is gone before the command starts: whatever connects
// later, the command above all, finds nobody.
type door struct{ fd int }

// openDoor expects the current directory to be the execution's.
func openDoor(owner *wire.Credential) (*door, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open door: %w", err)
	}
	d := &door{fd}
	name := filepath.Join(wire.ControlDir, wire.ControlSocket)
	hidden := name + ".tmp"
	err = unix.Bind(fd, &unix.SockaddrUnix{Name: hidden})
	if err == nil {
		err = unix.Chmod(hidden, 0o600)
	}
	if err == nil && owner != nil {
		err = unix.Chown(hidden, int(owner.UID), int(owner.GID))
	}
	if err == nil {
		err = unix.Listen(fd, 1)
	}
	if err == nil {
		err = unix.Rename(hidden, name)
	}
	if err != nil {
		_ = unix.Unlink(hidden)
		d.close()
		return nil, fmt.Errorf("open door: %w", err)
	}
	return d, nil
}

func (d *door) open() bool { return d != nil && d.fd >= 0 }

// close may be called again, and on a nil door.
func (d *door) close() {
	if d.open() {
		_ = unix.Unlink(filepath.Join(wire.ControlDir, wire.ControlSocket))
		unix.Close(d.fd)
		d.fd = -1
	}
}

// accept takes the connection that waits and says who is at its other end, by a
// pidfd; conn is blocking, as the control socket of a started sandbox is.
func (d *door) accept() (conn, pidfd, pid int, uid uint32, err error) {
	conn, _, err = unix.Accept4(d.fd, unix.SOCK_CLOEXEC)
	if err != nil {
		return -1, -1, 0, 0, err
	}
	cred, err := unix.GetsockoptUcred(conn, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err == nil {
		pidfd, err = peerPidfd(conn, int(cred.Pid))
	}
	if err == nil {
		err = unix.SetsockoptInt(conn, unix.SOL_SOCKET, unix.SO_PASSCRED, 1)
	}
	if err != nil {
		unix.Close(conn)
		return -1, -1, 0, 0, fmt.Errorf("init at the door: %w", err)
	}
	return conn, pidfd, int(cred.Pid), cred.Uid, nil
}

// peerPidfd asks the kernel for the very process that connected (Linux 6.5), or
// opens the one that has its number: it waits for an answer, so it is the same.
// Without pidfds, the descriptor only reports the exit.
func peerPidfd(conn, pid int) (int, error) {
	if fd, err := unix.GetsockoptInt(conn, unix.SOL_SOCKET, unix.SO_PEERPIDFD); err == nil {
		return fd, nil
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if !proc.LacksPidfd(err) {
		return fd, err
	}
	id, _, err := proc.Identify(pid)
	if err != nil {
		return -1, err
	}
	return id.ExitEvent(conn)
}

package shim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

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

// superviseGuest is supervise for a sandbox that connects. The door opens last:
// whoever sees it may count on all the rest. The end of init is the end of all:
// the kernel reports the end of a pid name space's first process only when it
// has killed and reaped the others.
func (r *run) superviseGuest() error {
	r.child = launched{control: -1, out: -1, err: -1}
	err := r.prepare()
	if err == nil && !r.killed {
		r.door, err = openDoor(r.spec.Credential)
	}
	if err != nil {
		r.breakOff(err.Error())
	}
	r.loop()
	return r.finish("")
}

// deserted: nobody is in the sandbox and nobody can come any more.
func (r *run) deserted() bool {
	return r.spec.Launch == wire.LaunchConnect && !r.door.open() && r.initFD < 0 || r.guest != nil && r.killed
}

// admit lets init in, gives it what it needs, and shuts the door.
func (r *run) admit() {
	conn, pidfd, pid, uid, err := r.door.accept()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) || errors.Is(err, unix.ECONNABORTED) {
		return
	}
	r.door.close()
	if err != nil {
		r.breakOff(err.Error())
		return
	}
	if err = r.checkInit(pid, uid); err == nil {
		r.visitor, _, err = proc.Identify(pid)
	}
	if err != nil {
		unix.Close(conn)
		unix.Close(pidfd)
		r.breakOff(err.Error())
		return
	}
	r.child.pid, r.child.control, r.initFD = pid, conn, pidfd
	r.reaper.setInit(r.visitor, pidfd)
	if err := r.furnish(conn); err != nil {
		r.breakOff(err.Error())
	}
}

// checkInit demands the agent's host user, in a pid namespace's first process.
func (r *run) checkInit(pid int, uid uint32) error {
	want := uint32(os.Getuid())
	if c := r.spec.Credential; c != nil {
		want = c.UID
	}
	if uid != want {
		return fmt.Errorf("a process of user %d came for init, not of user %d", uid, want)
	}
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return fmt.Errorf("look at init: %w", err)
	}
	for line := range bytes.Lines(status) {
		if rest, ok := bytes.CutPrefix(line, []byte("NSpid:")); ok {
			pids := bytes.Fields(rest)
			if len(pids) > 1 && string(pids[len(pids)-1]) == "1" {
				return nil
			}
		}
	}
	return fmt.Errorf("process %d, which came for init, is not the first of a pid namespace", pid)
}

// furnish sends init's configuration and, with it, the descriptors 0, 1 and 2 of
// the command and the spec's files.
func (r *run) furnish(conn int) error {
	table := &fdTable{values: map[string]string{}}
	defer table.close()
	child := launched{}
	if err := addStdio(table, ".", &r.spec, &child); err != nil {
		return err
	}
	r.child.out, r.child.err = child.out, child.err
	if err := table.addFiles(r.spec.Files, openFile); err != nil {
		return err
	}
	config := configFor(&r.spec)
	config.Files = table.names
	fds := make([]int, 0, len(table.files))
	for _, fd := range table.descriptors() {
		fds = append(fds, int(fd))
	}
	if err := unix.Sendmsg(conn, config.Encode(), unix.UnixRights(fds...), nil, unix.MSG_NOSIGNAL); err != nil {
		return fmt.Errorf("furnish init: %w", err)
	}
	return sendSecrets(conn, r.spec.Secrets)
}

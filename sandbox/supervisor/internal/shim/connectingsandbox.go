package shim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// connectingSandbox is the mode of wire.LaunchConnect. The end of init is the end of all: the kernel
// reports the end of a pid namespace's first process only when it has killed and reaped the others.
type connectingSandbox struct {
	sandbox
	door    *door
	visitor proc.ID // the init that connected
}

// start opens the socket for init last, so that whoever sees it may count on all the rest.
func (s *connectingSandbox) start() (err error) {
	if err := s.becomeReaper(); err != nil {
		return err
	}
	if err := s.prepare(); err != nil {
		return err
	}
	s.checkAbort()
	if !s.p.killed {
		s.door, err = openDoor(s.p.spec.Credential)
	}
	return err
}

// checkAbort obeys the abort file, if there is one and it is not too late.
func (s *connectingSandbox) checkAbort() {
	if s.initFD >= 0 {
		return
	}
	if b, err := os.ReadFile(execdir.AbortFile); err == nil {
		s.p.breakOff(strings.TrimSpace(string(b)))
	}
}

func (s *connectingSandbox) descriptors() (end, event int) {
	if s.door.open() {
		return -1, s.door.fd
	}
	return s.initFD, -1
}

func (s *connectingSandbox) onEvent() {
	if s.door.open() {
		s.admit()
	}
}

// over reports that no init has connected, and none can.
func (s *connectingSandbox) over() bool { return !s.door.open() && s.initFD < 0 }

func (s *connectingSandbox) receive(msg []byte, pid int) bool {
	return s.handshake(msg, pid, s.identify)
}

// identify accepts the process that was admitted, and is held by a pidfd.
func (s *connectingSandbox) identify(pid int) (proc.ID, bool) {
	if pid != s.p.child.pid {
		return proc.ID{}, false
	}
	id, _, err := proc.Identify(pid)
	if isGone(err) || errors.Is(s.visitor.Signal(s.initFD, 0), unix.ESRCH) {
		return goneInit(pid), true
	}
	return id, err == nil
}

func (s *connectingSandbox) serve(conn int, request []byte, file int) (reply []byte, handled bool) {
	switch string(request) {
	case wire.AskStatus:
		status := s.p.status()
		status.Awaiting = s.door.open()
		return encode(status), true
	case wire.AskAbort:
		s.checkAbort()
	}
	return s.sandbox.serve(conn, request, file)
}

func (s *connectingSandbox) kill() {
	s.door.close()
	s.sandbox.kill()
}

func (s *connectingSandbox) finish() error {
	if s.endedInSetup() {
		s.p.out.broken = "the sandbox's init ended before it was ready"
	}
	return s.sandbox.finish()
}

// admit lets init in, gives it what it needs, and shuts the door.
func (s *connectingSandbox) admit() {
	conn, pidfd, pid, uid, err := s.door.accept()
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EINTR) || errors.Is(err, unix.ECONNABORTED) {
		return
	}
	s.door.close()
	if err != nil {
		s.p.breakOff(err.Error())
		return
	}
	if err = s.checkInit(pid, uid); err == nil {
		s.visitor, _, err = proc.Identify(pid)
	}
	if err != nil {
		unix.Close(conn)
		unix.Close(pidfd)
		s.p.breakOff(err.Error())
		return
	}
	s.p.child.pid, s.p.child.control, s.initFD = pid, conn, pidfd
	s.reaper.setInit(s.visitor, pidfd)
	if err := s.furnish(conn); err != nil {
		s.p.breakOff(err.Error())
	}
}

// checkInit demands the agent's host user, in a pid namespace's first process.
func (s *connectingSandbox) checkInit(pid int, uid uint32) error {
	want := uint32(os.Getuid())
	if c := s.p.spec.Credential; c != nil {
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
func (s *connectingSandbox) furnish(conn int) error {
	table := &fdTable{values: map[string]string{}}
	defer table.close()
	child := launched{}
	if err := addStdio(table, ".", &s.p.spec, &child); err != nil {
		return err
	}
	s.p.child.out, s.p.child.err = child.out, child.err
	if err := table.addFiles(s.p.spec.Files, openFile); err != nil {
		return err
	}
	config := configFor(&s.p.spec)
	config.Files = table.names
	fds := make([]int, 0, len(table.files))
	for _, fd := range table.descriptors() {
		fds = append(fds, int(fd))
	}
	if err := unix.Sendmsg(conn, config.Encode(), unix.UnixRights(fds...), nil, unix.MSG_NOSIGNAL); err != nil {
		return fmt.Errorf("furnish init: %w", err)
	}
	return sendSecrets(conn, s.p.spec.Secrets)
}

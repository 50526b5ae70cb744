package shim

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// preparedSandbox is the mode of a sandbox that a Pool builds before it has a command.
type preparedSandbox struct {
	hostSandbox
	parent   int // opened before the stage can cover it
	name     string
	assigned *wire.Assignment
}

var errDiscarded = errors.New("the prepared sandbox was discarded")

func (s *preparedSandbox) start() (err error) {
	s.name = filepath.Base(s.dir)
	if s.parent, err = unix.Open("..", unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
		return fmt.Errorf("open the directory of executions: %w", err)
	}
	return s.hostSandbox.start()
}

func (s *preparedSandbox) receive(msg []byte, pid int) bool {
	switch msg[0] {
	case wire.MsgReady:
		s.ready(pid)
		return true
	case wire.MsgFail:
		return pid == s.p.identity.Init.PID && s.failedChdir(msg)
	}
	return s.hostSandbox.receive(msg, pid)
}

func (s *preparedSandbox) ready(pid int) {
	if !s.confine(pid) {
		return
	}
	if err := s.awaitAssignment(); err != nil {
		s.p.breakOff(err.Error())
		return
	}
	s.letGo(pid)
}

// awaitAssignment blocks until the sandbox has a command. It fails if the daemon
// closes the socket or dies, or if a process of the sandbox does.
func (s *preparedSandbox) awaitAssignment() error {
	var a wire.Assignment
	// The first use of a type fills the encoder's caches.
	_ = json.Unmarshal([]byte("{}"), &a)
	_, _ = json.Marshal(s.p.identity)
	if err := wire.Send(unix.Stdin, []byte{wire.MsgReady}); err != nil {
		return err
	}
	fds := []unix.PollFd{{Fd: int32(unix.Stdin), Events: unix.POLLIN}, {Fd: int32(s.reaper.event), Events: unix.POLLIN}, {Fd: int32(s.p.child.control), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, -1)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Poll(fds, -1)
	}
	if err != nil || fds[1].Revents|fds[2].Revents != 0 || json.NewDecoder(os.Stdin).Decode(&a) != nil {
		return errDiscarded
	}
	return s.accept(&a)
}

func (s *preparedSandbox) accept(a *wire.Assignment) (err error) {
	if s.p.quota, err = openQuota(s.p, a.Quota); err != nil {
		return err
	}
	if err := s.addSecrets(&a.Process); err != nil {
		return err
	}
	if _, err := s.p.child.image.Write(wire.EncodeImage(a.Process)); err != nil {
		return err
	}
	if _, err := unix.MemfdCreate(execdir.AssignedMark(a.Dir), unix.MFD_CLOEXEC); err != nil { // stays open
		return err
	}
	if err := unix.Renameat(s.parent, s.name, s.parent, filepath.Base(a.Dir)); err != nil {
		return err
	}
	s.assigned, s.p.spec.Timeout, s.p.started = a, a.Timeout, time.Now()
	_ = wire.Send(unix.Stdin, []byte{wire.MsgGo}) // the execution outlives the daemon
	return nil
}

// addSecrets reads the values that are current when the command starts. If that
// fails, the sandbox is discarded and an ordinary launch reports the cause.
func (s *preparedSandbox) addSecrets(p *wire.Process) error {
	if len(s.p.spec.Secrets) == 0 {
		return nil
	}
	defer unix.Close(s.p.child.late)
	err := eachSecret(s.p.spec.Secrets, func(secret wire.Secret, value []byte) error {
		if secret.Env != "" {
			p.Env = slices.DeleteFunc(p.Env, func(pair string) bool { return strings.HasPrefix(pair, secret.Env+"=") })
			p.Env = append(p.Env, secret.Env+"="+string(value))
			return nil
		}
		if err := wire.Send(s.p.child.late, wire.EncodeSecret(secret, value)); err != nil {
			return err
		}
		if n, _, _, err := wire.Receive(s.p.child.late, make([]byte, 1), 0); n != 1 || err != nil {
			return errDiscarded
		}
		return nil
	})
	if err != nil || !p.Fits() {
		return errDiscarded
	}
	return nil
}

// failedChdir gives a bad working directory the same verdict as when bubblewrap reports it.
func (s *preparedSandbox) failedChdir(msg []byte) bool {
	f, ok := wire.ParseStartFailure(msg)
	if !ok || s.assigned == nil || f.What != wire.FailedChdir {
		return false
	}
	s.p.out.broken = fmt.Sprintf("the sandbox could not be set up: can't chdir to %s: %v", s.assigned.Process.Cwd, f.Errno)
	s.p.out.brokenCause = exitcause.ChdirFailed
	return true
}

// over reports whether the verdict may precede the teardown. Init reports the
// usage only when it has no child left, so no process of the command is alive (I1).
func (s *preparedSandbox) over() bool { return s.p.out.usage != nil }

func (s *preparedSandbox) finish() error {
	switch {
	case s.assigned == nil:
		return s.discard()
	case !s.over():
		return s.hostSandbox.finish()
	}
	s.p.drain(true) // init and bubblewrap still hold the pipes
	usage := s.measure()
	return s.p.record(s.p.verdict(usage))
}

// discard removes an unused sandbox whose processes are gone.
func (s *preparedSandbox) discard() error {
	cgroupErr := s.cgroups.Remove()
	dirErr := os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", s.parent, s.name))
	return errors.Join(cgroupErr, dirErr)
}

// teardownDelay leaves the CPUs to the commit and the response.
const teardownDelay = 5 * time.Millisecond

// release removes what an early verdict has left.
func (s *preparedSandbox) release() {
	if s.over() {
		time.Sleep(teardownDelay)
		s.reaper.kill()
		_ = proc.WaitReadable(s.reaper.event)
		_ = s.cgroups.Remove() // the verdict is final, and they are empty
	}
}

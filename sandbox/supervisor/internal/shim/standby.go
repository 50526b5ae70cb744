package shim

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// awaitDir gets ready and waits for the directory; it is empty if there is no
// work, which isn't an error.
func awaitDir() (string, error) {
	// What is used here for the first time is then fast in earnest.
	var spec wire.Spec
	_ = json.Unmarshal([]byte(`{"files":[{"name":"a"}],"log":{},"limits":{}}`), &spec)
	_, _ = json.Marshal(wire.Exit{})
	line, err := bufio.NewReader(io.LimitReader(os.Stdin, unix.PathMax+1)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("wait for work: %w", err)
	}
	dir, complete := strings.CutSuffix(line, "\n")
	if !complete {
		return "", nil // the daemon died, or has no work
	}
	return dir, nil
}

// standby is the shim's state for a prepared sandbox.
type standby struct {
	parent   int // opened before the stage can cover it
	name     string
	assigned *wire.Assignment
}

var errDiscarded = errors.New("the prepared sandbox was discarded")

func newStandby(dir string) (*standby, error) {
	parent, err := unix.Open("..", unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the directory of executions: %w", err)
	}
	return &standby{parent: parent, name: filepath.Base(dir)}, nil
}

// awaitAssignment blocks until the sandbox has a command. It fails if the daemon
// closes the socket or dies, or if a process of the sandbox does.
func (r *run) awaitAssignment() error {
	var a wire.Assignment
	// The first use of a type fills the encoder's caches.
	_ = json.Unmarshal([]byte("{}"), &a)
	_, _ = json.Marshal(r.identity)
	if err := wire.Send(unix.Stdin, []byte{wire.MsgReady}); err != nil {
		return err
	}
	fds := []unix.PollFd{{Fd: int32(unix.Stdin), Events: unix.POLLIN}, {Fd: int32(r.reaper.event), Events: unix.POLLIN}, {Fd: int32(r.child.control), Events: unix.POLLIN}}
	_, err := unix.Poll(fds, -1)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Poll(fds, -1)
	}
	if err != nil || fds[1].Revents|fds[2].Revents != 0 || json.NewDecoder(os.Stdin).Decode(&a) != nil {
		return errDiscarded
	}
	return r.accept(&a)
}

func (r *run) accept(a *wire.Assignment) (err error) {
	if r.quota, err = openQuota(a.Quota); err != nil {
		return err
	}
	if err := r.addSecrets(&a.Process); err != nil {
		return err
	}
	if _, err := r.child.image.Write(wire.EncodeImage(a.Process)); err != nil {
		return err
	}
	if _, err := unix.MemfdCreate(execdir.AssignedMark(a.Dir), unix.MFD_CLOEXEC); err != nil { // stays open
		return err
	}
	s := r.standby
	if err := unix.Renameat(s.parent, s.name, s.parent, filepath.Base(a.Dir)); err != nil {
		return err
	}
	s.assigned, r.spec.Timeout, r.started = a, a.Timeout, time.Now()
	_ = wire.Send(unix.Stdin, []byte{wire.MsgGo}) // the execution outlives the daemon
	return nil
}

// addSecrets reads the values that are current when the command starts. If that
// fails, the sandbox is discarded and an ordinary launch reports the cause.
func (r *run) addSecrets(p *wire.Process) error {
	if len(r.spec.Secrets) == 0 {
		return nil
	}
	defer unix.Close(r.child.late)
	err := eachSecret(r.spec.Secrets, func(s wire.Secret, value []byte) error {
		if s.Env != "" {
			p.Env = slices.DeleteFunc(p.Env, func(pair string) bool { return strings.HasPrefix(pair, s.Env+"=") })
			p.Env = append(p.Env, s.Env+"="+string(value))
			return nil
		}
		if err := wire.Send(r.child.late, wire.EncodeSecret(s, value)); err != nil {
			return err
		}
		if n, _, _, err := wire.Receive(r.child.late, make([]byte, 1), 0); n != 1 || err != nil {
			return errDiscarded
		}
		return nil
	})
	if err != nil || !p.Fits() {
		return errDiscarded
	}
	return nil
}

// startFailed records init's report. A bad working directory gets the same verdict as
// when bubblewrap reports it.
func (r *run) startFailed(f wire.StartFailure) {
	if s := r.standby; s != nil && s.assigned != nil && f.What == wire.FailedChdir {
		r.out.broken = fmt.Sprintf("the sandbox could not be set up: can't chdir to %s: %v", s.assigned.Process.Cwd, f.Errno)
		r.out.brokenCause = exitcause.ChdirFailed
		return
	}
	if f.Errno == 0 {
		r.out.broken, r.out.brokenCause = f.What, f.Cause
		return
	}
	r.out.failure = &f
}

// endsEarly reports whether the verdict may precede the teardown. Init reports the
// usage only when it has no child left, so no process of the command is alive (I1).
func (r *run) endsEarly() bool { return r.standby != nil && r.out.usage != nil }

// teardownDelay leaves the CPUs to the commit and the response.
const teardownDelay = 5 * time.Millisecond

// tearDown removes what an early verdict has left.
func (r *run) tearDown() {
	if r.endsEarly() {
		time.Sleep(teardownDelay)
		r.reaper.kill()
		_ = proc.WaitReadable(r.reaper.event)
		_ = r.cgroups.Remove() // the verdict is final, and they are empty
	}
}

// discard removes an unused sandbox whose processes are gone.
func (r *run) discard() error {
	return errors.Join(r.cgroups.Remove(), os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", r.standby.parent, r.standby.name)))
}

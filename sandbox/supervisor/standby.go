package supervisor

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// assignment turns a prepared sandbox into an execution. On the socket that is its
// standard input, the shim sends msgReady, reads the assignment, renames its
// directory to the execution's and sends msgGo.
//
// The rename decides whether the command runs. It fails if another shim or Attach has
// put a file into the execution's directory, so nothing runs twice (I3).
type assignment struct {
	Dir     string        `json:"dir"`
	Process Process       `json:"process"`
	Timeout time.Duration `json:"timeout"`
	Quota   *Quota        `json:"quota"`
}

// standby is the shim's state for a prepared sandbox.
type standby struct {
	parent   int // opened before the stage can cover it
	name     string
	assigned *assignment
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
	var a assignment
	// The first use of a type fills the encoder's caches.
	_ = json.Unmarshal([]byte("{}"), &a)
	_, _ = json.Marshal(r.identity)
	if err := send(unix.Stdin, []byte{msgReady}); err != nil {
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

func (r *run) accept(a *assignment) (err error) {
	if r.quota, err = openQuota(a.Quota); err != nil {
		return err
	}
	if _, err := r.child.image.Write(a.Process.image()); err != nil {
		return err
	}
	if _, err := unix.MemfdCreate(assignedMark(a.Dir), unix.MFD_CLOEXEC); err != nil { // stays open
		return err
	}
	s := r.standby
	if err := unix.Renameat(s.parent, s.name, s.parent, filepath.Base(a.Dir)); err != nil {
		return err
	}
	s.assigned, r.spec.Timeout, r.started = a, a.Timeout, time.Now()
	_ = send(unix.Stdin, []byte{msgGo}) // the execution outlives the daemon
	return nil
}

// startFailed records init's report. A bad working directory gets the same verdict as
// when bubblewrap reports it.
func (r *run) startFailed(f startFailure) {
	if s := r.standby; s != nil && s.assigned != nil && f.what == failedChdir {
		r.out.broken = fmt.Sprintf("the sandbox could not be set up: can't chdir to %s: %v", s.assigned.Process.Cwd, f.errno)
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
		_ = waitReadable(r.reaper.event)
		_ = r.cgroups.remove() // the verdict is final, and they are empty
	}
}

// discard removes an unused sandbox whose processes are gone.
func (r *run) discard() error {
	return errors.Join(r.cgroups.remove(), os.RemoveAll(fmt.Sprintf("/proc/self/fd/%d/%s", r.standby.parent, r.standby.name)))
}

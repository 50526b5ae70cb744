package sandboxinit

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// freezer pauses an instance with signals, where no cgroup can. Parents stop before their children
// and continue after them, so no shell finds its job stopped.
type freezer struct {
	mu     sync.Mutex
	paused bool
	// stopped has the processes that it has stopped, in order.
	stopped []int
}

func (f *freezer) act(action string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch action {
	case wire.ActionHold:
		f.paused = true
	case wire.ActionPause:
		f.paused = true
		f.stopAll()
	case wire.ActionResume:
		slices.Reverse(f.stopped)
		signalEach(f.stopped, unix.SIGCONT)
		f.paused, f.stopped = false, nil
	default:
		return errors.ErrUnsupported
	}
	return nil
}

// stop needs the lock.
func (f *freezer) stop(pid int) {
	_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	if !slices.Contains(f.stopped, pid) {
		f.stopped = append(f.stopped, pid)
	}
}

// stopAll does not wait long for a process that is blocked in the kernel. It stops when it returns.
func (f *freezer) stopAll() {
	for deadline := time.Now().Add(wire.KillPatience); ; time.Sleep(time.Millisecond) {
		late := time.Now().After(deadline)
		all := others()
		running := slices.DeleteFunc(slices.Clone(all), atRest)
		for _, pid := range running {
			if _, parent, _ := proc.Identify(pid); late || !slices.Contains(running, parent) {
				f.stop(pid)
			}
		}
		if late || len(running) == 0 && slices.Equal(all, others()) { // one may have forked and ended
			return
		}
	}
}

func atRest(pid int) bool { return strings.IndexByte("\x00Tt", stateOf(pid)) >= 0 }

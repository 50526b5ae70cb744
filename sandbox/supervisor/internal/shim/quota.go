package shim

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/diskquota"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// quotaInterval is how often the shim looks at the file system.
const quotaInterval = time.Second

// quotaWatch is the shim's watch over the workspace. It lives with the shim, so
// that a command is held to its quota while the daemon is away. A nil watch does nothing.
type quotaWatch struct {
	p       *process
	top     *os.File
	watcher *diskquota.Watcher
	next    time.Time // of the next look; zero: none
	event   int       // eventfd: a walk is over
	// result of the walk; it belongs to the walking goroutine until the event.
	over   diskquota.Over
	passed bool
}

// openQuota gets the watch ready; nil where nothing is to be watched.
func openQuota(p *process, q *wire.Quota) (*quotaWatch, error) {
	if q == nil || q.Bytes <= 0 && q.Entries <= 0 {
		return nil, nil
	}
	top, err := os.Open(q.Dir)
	if err != nil {
		return nil, fmt.Errorf("watch the workspace: %w", err)
	}
	w := &quotaWatch{p: p, top: top}
	if w.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, fmt.Errorf("watch the workspace: %w", err)
	}
	w.watcher, err = diskquota.NewWatcher(top, diskquota.Limits{Bytes: q.Bytes, Entries: q.Entries},
		diskquota.Count{Bytes: q.UsedBytes, Entries: q.UsedEntries})
	if err != nil {
		return w, err
	}
	w.watcher.CountAlso(diskquota.Count{Bytes: q.ElsewhereBytes, Entries: q.ElsewhereEntries})
	return w, nil
}

// look is called when the time has come; a walk that is due goes on beside the
// main loop. A file system that can't be looked at now is looked at later.
func (w *quotaWatch) look(now time.Time) {
	w.next = now.Add(quotaInterval)
	if due, err := w.watcher.Due(now); err != nil || !due {
		return
	}
	w.next = time.Time{} // until the walk is over
	go func() {
		// A thread of its own, behind the host's other work, ends with the walk.
		runtime.LockOSThread()
		_ = unix.Setpriority(unix.PRIO_PROCESS, 0, 10)
		over, passed, err := w.watcher.Walk()
		w.over, w.passed = over, passed && err == nil
		_, _ = unix.Write(w.event, []byte{1, 0, 0, 0, 0, 0, 0, 0})
	}()
}

// check looks, or takes the result of a walk.
func (w *quotaWatch) check(now time.Time, walked bool) {
	if walked {
		var b [8]byte
		_, _ = unix.Read(w.event, b[:]) // whatever comes of it: else the loop would spin
	}
	if !w.active() || w.p.leader == 0 {
		return
	}
	switch {
	case walked:
		w.next = now.Add(quotaInterval)
		if w.passed {
			w.exceed(w.over)
		}
	case !w.next.IsZero() && !now.Before(w.next):
		w.look(now)
	}
}

// active is true in a command's own grace time too, which may be long enough to fill the disk.
func (w *quotaWatch) active() bool {
	return w != nil && (w.p.inGrace() || w.p.out.cause == "" && w.p.out.end == nil)
}

func (w *quotaWatch) exceed(over diskquota.Over) {
	if w.p.out.cause == "" {
		w.p.out.limit = over.Limit
		w.p.stop(wire.KindQuotaExceeded, over.Detail())
	} else {
		w.p.notes = append(w.p.notes, "its grace time was cut short: "+over.Detail())
	}
	w.next = time.Time{}
	w.p.cutGrace()
}

// wakeAt is when to look next; zero: not by the clock.
func (w *quotaWatch) wakeAt() time.Time {
	if !w.active() {
		return time.Time{}
	}
	return w.next
}

// noteFullProject finds out, when a command failed by itself, whether the file
// system's own quota refused it space.
func (w *quotaWatch) noteFullProject() {
	if w == nil || w.p.out.end == nil || w.p.out.cause != "" || w.p.out.end.Status.Exited() && w.p.out.end.Status.ExitStatus() == 0 {
		return
	}
	if over, full := diskquota.Full(w.top); full {
		w.p.out.full = &over
	}
}

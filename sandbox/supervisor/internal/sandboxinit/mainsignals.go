package sandboxinit

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// mainSignals delivers the shim's signals to a main process.
//
// The kernel discards a signal for which process 1 has no handler. If a stop sends such a signal, the
// process is killed immediately. Unless the instance has Docker's defaults, a discarded signal also
// ends the process if it would end any other, and is reported as the cause.
type mainSignals struct {
	// protected is set if the program itself is process 1.
	protected  bool
	likeDocker bool
	stopping   bool
	// endedBy is the discarded signal for which it was killed, or 0.
	endedBy atomic.Int32
}

func newMainSignals(c wire.Command, p *leaderPlan) *mainSignals {
	return &mainSignals{protected: p.newProc != nil && c.Profile.ProcessOne == wire.OneIsMain, likeDocker: c.Profile.DockerDefaults}
}

// survivable are the signals whose default action does not end a process.
var survivable = []unix.Signal{unix.SIGCHLD, unix.SIGCONT, unix.SIGURG, unix.SIGWINCH, unix.SIGTSTP, unix.SIGTTIN, unix.SIGTTOU}

func isSignalOrder(order byte) bool { return order == wire.MsgStopping || order > wire.MsgSignal }

// obey takes an order for which isSignalOrder holds.
func (m *mainSignals) obey(pid int, order byte) {
	if order == wire.MsgStopping {
		m.stopping = true
		return
	}
	sig := unix.Signal(order - wire.MsgSignal)
	fatal := !m.likeDocker && !slices.Contains(survivable, sig)
	mustEnd := m.stopping || fatal
	if m.protected && mustEnd && discards(pid, sig, busyLimit) {
		if fatal {
			m.endedBy.CompareAndSwap(0, int32(sig))
		}
		sig = unix.SIGKILL
	}
	m.stopping = false
	_ = unix.Kill(pid, sig) // it may have ended
}

// status returns the wait status to report.
func (m *mainSignals) status(got syscall.WaitStatus) syscall.WaitStatus {
	if sig := m.endedBy.Load(); sig != 0 && got.Signal() == unix.SIGKILL {
		return syscall.WaitStatus(sig)
	}
	return got
}

// busyLimit is how long discards repeats its readings of a process that keeps running with the signal blocked.
const busyLimit = 250 * time.Millisecond

// discards reports whether process 1 certainly cannot receive sig.
//
// A process that sleeps in sigwait, as tini does, appears not to block the signals that it waits for.
// Its real mask shows only while it is stopped. A shell blocks signals while it forks, and may wait
// for a CPU in that state. So only several readings of an idle process show that it keeps sig blocked,
// and a busy process is read until limit has passed.
func discards(pid int, sig unix.Signal, limit time.Duration) bool {
	if sig == unix.SIGKILL || sig == unix.SIGSTOP {
		return false
	}
	const enoughIdleReadings = 3
	deadline := time.Now().Add(limit)
	for idleReadings := 0; ; time.Sleep(time.Millisecond) {
		if hasSignal(pid, sig, "SigCgt", "SigIgn") {
			return false
		}
		if state := stateOf(pid); state != 'R' && state != 'D' {
			idleReadings++
		}
		if !hasSignal(pid, sig, "SigBlk") && lacksWhileStopped(pid, sig) {
			return true
		}
		if idleReadings == enoughIdleReadings || time.Now().After(deadline) {
			return false
		}
	}
}

// lacksWhileStopped returns false if the process does not stop in time.
func lacksWhileStopped(pid int, sig unix.Signal) bool {
	if !atRest(pid) {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
		defer signalEach([]int{pid}, unix.SIGCONT)
	}
	for deadline := time.Now().Add(wire.KillPatience); !atRest(pid); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			return false
		}
	}
	return alive(pid) && !hasSignal(pid, sig, "SigCgt", "SigIgn", "SigBlk")
}

// hasSignal reports whether one of the named masks of a process has sig. It returns true if it cannot read them.
func hasSignal(pid int, sig unix.Signal, masks ...string) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return slices.ContainsFunc(masks, func(name string) bool {
		_, rest, _ := strings.Cut(string(status), "\n"+name+":\t")
		digits, _, _ := strings.Cut(rest, "\n")
		mask, err := strconv.ParseUint(digits, 16, 64)
		return err != nil || mask&(1<<(sig-1)) != 0
	})
}

package memwatch

import (
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	minPause, maxPause = 10 * time.Millisecond, 100 * time.Millisecond
	// fastestGrowth, in bytes per millisecond, is about what eight threads can allocate.
	fastestGrowth = 16 << 20
	// pausePerProcess keeps the checks of a large sandbox to about a tenth of a CPU.
	pausePerProcess = 200 * time.Microsecond
)

// Config describes a sandbox. The Watch owns the descriptors.
type Config struct {
	Limit int64
	// Proc is the sandbox's /proc, and Tmpfs has each tmpfs that only the sandbox has mounted.
	Proc  int
	Tmpfs []int
	// MayRest allows long pauses while the sandbox is idle.
	MayRest bool
	// Kill asks init to end a process. KillAll ends the sandbox if that process keeps its memory.
	Kill    func(pid int)
	KillAll func()
}

// Watch polls one sandbox. Its methods do nothing on nil.
type Watch struct {
	config  Config
	account account
	wake    chan struct{}
	stopped atomic.Bool
	// resting is set during a pause that is longer than maxPause.
	resting atomic.Bool
	// expected is set if work was handed to the sandbox since the last check.
	expected atomic.Bool
	// outside is what Charge has set.
	outside atomic.Int64
}

// New returns a Watch that has not started.
func New(c Config) (*Watch, error) {
	held, err := newFiles(c.Tmpfs)
	if err != nil {
		return nil, err
	}
	return &Watch{config: c, wake: make(chan struct{}, 1), account: account{limit: c.Limit, files: held, proc: newProcDir(c.Proc)}}, nil
}

// Start watches until Stop.
func (w *Watch) Start() {
	if w != nil {
		go w.run()
	}
}

// Expect ends a rest, because the sandbox is about to get work.
func (w *Watch) Expect() {
	if w != nil {
		w.expected.Store(true)
		w.Check()
	}
}

// Charge sets how much memory the sandbox makes a process outside it hold.
func (w *Watch) Charge(bytes int64) {
	if w != nil && w.outside.Swap(bytes) != bytes {
		w.Expect()
	}
}

// Check has a resting watch look once.
func (w *Watch) Check() {
	if w != nil && w.resting.Load() {
		w.interrupt()
	}
}

// Stop does not wait, because a check can block on a process whose file server hangs.
func (w *Watch) Stop() {
	if w != nil {
		w.stopped.Store(true)
		w.interrupt()
	}
}

func (w *Watch) interrupt() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *Watch) run() {
	defer w.close()
	lastActive := time.Now()
	for timer := time.NewTimer(w.pause(0)); ; {
		select {
		case <-timer.C:
		case <-w.wake:
		}
		if w.stopped.Load() {
			return
		}
		now := time.Now()
		if active := w.enforce(now); w.expected.Swap(false) || active {
			lastActive = now
		}
		pause := w.pause(now.Sub(lastActive))
		w.resting.Store(pause > maxPause && now.Sub(lastActive) > maxPause)
		if w.expected.Load() { // Expect came before resting was set
			pause = w.pause(0)
		}
		timer.Reset(max(pause, min(time.Since(now), time.Second)))
	}
}

// enforce kills processes until the others are within the limit.
func (w *Watch) enforce(now time.Time) (active bool) {
	w.account.outside = w.outside.Load()
	for {
		victim, busy := w.account.check(now)
		active = active || busy
		pid, err := strconv.Atoi(victim)
		if err != nil || w.stopped.Load() {
			break
		}
		w.config.Kill(pid)
		now = time.Now()
	}
	for _, chosen := range w.account.dying {
		if now.Sub(chosen) > dyingTime {
			w.config.KillAll()
		}
	}
	return active || len(w.account.dying) > 0
}

// dyingTime is how long a victim may keep its memory. The sandbox's code can slow its init down.
const dyingTime = 5 * wire.KillPatience

// pause returns the time until the next check. It is shorter than a fast allocation needs to reach the
// limit, within minPause and maxPause. It grows while the sandbox is idle; see proc.Rest.
func (w *Watch) pause(idle time.Duration) time.Duration {
	toLimit := time.Duration(min(w.account.free()/fastestGrowth, maxPause.Milliseconds())) * time.Millisecond
	rest := min(idle/4, maxPause)
	if w.config.MayRest && rest == maxPause {
		rest = max(rest, proc.Rest(idle, w.account.proc.read("loadavg")))
	}
	return max(minPause, toLimit, rest, time.Duration(len(w.account.processes))*pausePerProcess)
}

// close releases the tmpfs mounts, whose files otherwise stay in memory.
func (w *Watch) close() {
	for _, fd := range append(w.config.Tmpfs, w.config.Proc) {
		unix.Close(fd)
	}
}

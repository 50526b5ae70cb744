package sandboxinit

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/fdwait"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// instance is init's state when it serves sessions.
type instance struct {
	control  int
	config   wire.InitConfig
	defaults wire.Command
	sessions sync.WaitGroup
	// changed wakes the reaper while it has no child to wait for.
	changed chan struct{}
	// started wakes watchThreads.
	started chan struct{}
	freezer freezer
	score   oomScore
	aliases *aliases
	proxy   *localProxy
	names   names
	nest    *nest
	// stopped is closed when stopping is set.
	stopped chan struct{}
	// overLimit is the mark of the last command that was killed for its number of threads.
	overLimit atomic.Uint64

	mu      sync.Mutex
	leaders map[int]chan ending
	// borrowers keeps the plans with a loan, by the id of the leader's parent, until that is reaped.
	borrowers map[int]*leaderPlan
	marks     marks
	stopping  bool
}

// ending is how a leader ended.
type ending struct {
	status syscall.WaitStatus
	usage  syscall.Rusage
}

// spareThreads are started early. Init is in the instance's cgroups, where it may not get
// another thread later, and the runtime takes that for a fatal error.
const spareThreads = 5

// serve takes the place of a leader: it enters the cgroups, and its children inherit them.
func (m *meeting) serve() error {
	in := &instance{control: m.control, config: m.config, defaults: *m.command, changed: make(chan struct{}, 1),
		leaders: map[int]chan ending{}, borrowers: map[int]*leaderPlan{}, started: make(chan struct{}, 1), marks: newMarks(), score: m.score, aliases: newAliases(), nest: m.nest, proxy: m.proxy, stopped: make(chan struct{})}
	limited := in.defaults.Profile.MaxProcesses > 0
	if limited { // the shim adds init's threads to that limit, so no more may follow
		reserveThreads(2 * spareThreads).Wait()
	}
	if err := wire.Send(m.control, []byte{wire.MsgReady}); err != nil {
		return err
	}
	if !limited {
		reserveThreads(spareThreads)
	}
	answer := make([]byte, 1)
	if n, err := read(m.control, answer); n != 1 || answer[0] != wire.MsgGo {
		return errors.Join(errors.New("the supervisor did not start the instance"), err)
	}
	go in.obey()
	if in.config.Threads > 0 {
		go watchThreads(in.config.Threads, in.started, in.killLargest)
	}
	usage := in.reap()
	time.AfterFunc(wire.KillPatience/2, func() { os.Exit(0) })
	in.sessions.Wait()
	if err := errors.Join(wire.Send(m.control, wire.LeaderEnd{}.Encode()), wire.Send(m.control, wire.EncodeUsage(usage))); err != nil {
		return err
	}
	os.Exit(0)
	return nil
}

// reserveThreads leaves n idle threads, which the runtime never ends. Until the returned group
// is done, they are still locked, and the runtime starts new threads for other work.
func reserveThreads(n int) *sync.WaitGroup {
	var locked, released sync.WaitGroup
	locked.Add(n)
	for range n {
		released.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	locked.Wait()
	return &released
}

// obey ends when the shim does, and init with it.
func (in *instance) obey() {
	buf, waiter := make([]byte, 16), fdwait.New()
	control := []unix.PollFd{{Fd: int32(in.control), Events: unix.POLLIN}}
	for {
		_ = waiter.Poll(control, time.Time{}) // otherwise Receive waits
		n, _, file, err := wire.Receive(in.control, buf, 0)
		if err != nil || n == 0 {
			os.Exit(1)
		}
		switch buf[0] {
		case wire.MsgSession:
			if file >= 0 {
				in.sessions.Go(func() { in.runSession(file) })
			}
		case wire.MsgKillOne:
			_ = unix.Kill(int(binary.LittleEndian.Uint32(buf[1:])), unix.SIGKILL) // it may have ended
		case wire.MsgTerm, wire.MsgKill:
			in.mu.Lock()
			if !in.stopping {
				close(in.stopped)
			}
			in.stopping = true
			in.mu.Unlock()
			in.wake()
			fallthrough
		default:
			obeyMessage(in.control, buf[:n], in.config.Scope)
		}
	}
}

func (in *instance) wake() { notify(in.changed) }

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// reap collects children until the instance stops and none is left. It returns what they used.
func (in *instance) reap() (sum wire.Usage) {
	for last := false; ; {
		var end ending
		pid, err := syscall.Wait4(-1, &end.status, syscall.WALL, &end.usage)
		in.mu.Lock()
		stopping := in.stopping
		if err == nil && !end.status.Stopped() {
			wire.AddUsage(&sum, &end.usage)
			delete(in.borrowers, pid)
			if waiter := in.leaders[pid]; waiter != nil {
				delete(in.leaders, pid)
				waiter <- end
			}
		}
		in.mu.Unlock()
		switch {
		case !errors.Is(err, syscall.ECHILD):
		case last:
			return sum
		case !stopping:
			<-in.changed
		}
		last = stopping // nothing is forked after that, so the next ECHILD is final
	}
}

func errStopping() error {
	return refusal(exitcause.InstanceStopped, errors.New("the instance is stopping"))
}

// fork starts a leader, and returns where its end will be reported. Its program runs only after
// init has its own score again, and not during a pause.
func (in *instance) fork(plan *leaderPlan) (pid int, ended <-chan ending, err error) {
	in.freezer.mu.Lock()
	defer in.freezer.mu.Unlock()
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.stopping {
		return 0, nil, errStopping()
	}
	plan.mark, plan.startsPaused = in.marks.next(), in.freezer.paused
	plan.limits = append(plan.limits, rlimitArg{unix.RLIMIT_LOCKS, [2]uint64{plan.mark, plan.mark}})
	if in.aliases.config.Owner == nil { // otherwise the ids that the leader sets are translated
		plan.borrowMemory()
	}
	plan.gate, err = newGate()
	if err != nil {
		return 0, nil, err
	}
	in.score.raiseDuring(in.defaults.OOMScores, func() { pid, err = plan.start() })
	if err == nil && in.freezer.paused {
		in.freezer.stop(pid)
	}
	plan.gate.open()
	if plan.loan != nil && plan.loan.parent != 0 {
		in.borrowers[plan.loan.parent] = plan
	}
	if err != nil {
		return 0, nil, err
	}
	if plan.loan != nil {
		plan.awaitOwnMemory()
	}
	waiter := make(chan ending, 1)
	in.leaders[pid] = waiter
	in.wake()
	notify(in.started)
	return pid, waiter, nil
}

package bindowner

import (
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

const (
	traceOptions = unix.PTRACE_O_TRACESYSGOOD | unix.PTRACE_O_TRACECLONE | unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACEEXEC
	// callStop is the signal of a stop at the entry or exit of a system call.
	callStop = unix.SIGTRAP | 0x80
)

var errLeft = errors.New("the thread has left the call")

// taken says which of the owner's ids a thread has taken, and must get at its next exec.
type taken struct{ uid, gid bool }

// follower is the state of a thread that stays traced.
type follower struct {
	taken
	// executed is set between an exec and the program's first system call.
	executed bool
}

// event is a change of a traced thread.
type event struct {
	tid    int
	status unix.WaitStatus
}

func (e event) cause() int { return int(e.status >> 16) }

// tracer has the threads that this one traces.
type tracer struct {
	abis     []*abi
	followed map[int]follower
	// early are new threads that have stopped before their parent reported them.
	early map[int]event
	// queue has the events that came during a wait for another thread.
	queue []event
}

func newTracer(abis []*abi) *tracer {
	return &tracer{abis: abis, followed: map[int]follower{}, early: map[int]event{}}
}

// next waits for any thread, because a process's first thread is reported only after the others.
func next(flags int) (e event, err error) {
	for {
		if e.tid, err = unix.Wait4(-1, &e.status, unix.WALL|flags, nil); !errors.Is(err, unix.EINTR) {
			return e, err
		}
	}
}

// await returns a thread's next stop. It fails if the thread has ended.
func (tr *tracer) await(tid int) (event, error) {
	if slices.ContainsFunc(tr.queue, func(e event) bool { return e.tid == tid }) {
		return event{}, errLeft
	}
	for {
		e, err := next(0)
		if err != nil {
			return e, err
		}
		if e.tid == tid && e.status.Stopped() && e.cause() != unix.PTRACE_EVENT_EXEC {
			return e, nil
		}
		tr.queue = append(tr.queue, e)
		if e.tid == tid {
			return e, errLeft
		}
	}
}

// interrupt takes over a thread that waits in a reported call.
func (tr *tracer) interrupt(tid int, isWaiting func() bool) (*thread, error) {
	if _, traced := tr.followed[tid]; !traced {
		if err := ptraceValue(unix.PTRACE_SEIZE, tid, traceOptions); err != nil {
			return nil, err
		}
	} else if !isWaiting() {
		return nil, errLeft
	}
	waited := isWaiting() // from here on, a signal stops the thread before it leaves the call
	if err := ptraceValue(unix.PTRACE_INTERRUPT, tid, 0); err != nil {
		return nil, err
	}
	e, err := tr.await(tid)
	if err != nil {
		return nil, err
	}
	if !waited || e.cause() != unix.PTRACE_EVENT_STOP || e.status.StopSignal() != unix.SIGTRAP {
		if _, traced := tr.followed[tid]; !traced {
			tr.followed[tid] = follower{}
		}
		tr.queue = append(tr.queue, e)
		return nil, errLeft
	}
	t := tr.hold(tid)
	t.step() // the kernel restarts the call
	t.cancelCall()
	return t, t.err
}

// dispatch handles the events that have come. It passes a thread that has begun a new program to afterExec.
func (tr *tracer) dispatch(afterExec func(*thread)) {
	for {
		if len(tr.queue) == 0 {
			e, err := next(unix.WNOHANG)
			if errors.Is(err, unix.ECHILD) {
				clear(tr.followed)
			}
			if err != nil || e.tid == 0 {
				return
			}
			tr.queue = append(tr.queue, e)
		}
		e := tr.queue[0]
		tr.queue = tr.queue[1:]
		tr.follow(e, afterExec)
	}
}

func (tr *tracer) follow(e event, afterExec func(*thread)) {
	f, known := tr.followed[e.tid]
	signal := e.status.StopSignal()
	switch cause := e.cause(); {
	case !e.status.Stopped():
		delete(tr.followed, e.tid)
		delete(tr.early, e.tid)
	case cause == unix.PTRACE_EVENT_EXEC:
		former, _ := unix.PtraceGetEventMsg(e.tid) // it fails only if the thread was killed
		f = tr.followed[int(former)]
		delete(tr.followed, int(former))
		tr.followed[e.tid] = follower{taken: f.taken, executed: true}
		_ = unix.PtraceSyscall(e.tid, 0)
		if _, err := tr.await(e.tid); err == nil { // the exit of execve
			tr.resume(e.tid, 0)
		}
	case !known:
		tr.early[e.tid] = e
	case signal == callStop:
		t := tr.hold(e.tid)
		t.cancelCall()
		afterExec(t)
		t.taken = taken{}
		t.repeatCall()
	case cause == unix.PTRACE_EVENT_STOP && signal != unix.SIGTRAP && f.taken != taken{}:
		_ = ptraceValue(unix.PTRACE_LISTEN, e.tid, 0) // it stays stopped until SIGCONT
	case cause == unix.PTRACE_EVENT_STOP:
		tr.resume(e.tid, 0)
	case cause != 0:
		tr.adopt(e.tid, f.taken)
		tr.resume(e.tid, 0)
	default:
		tr.resume(e.tid, signal)
	}
}

// adopt follows the thread or process that parent has made.
func (tr *tracer) adopt(parent int, ids taken) {
	message, err := unix.PtraceGetEventMsg(parent)
	if err != nil {
		return
	}
	child := int(message)
	tr.followed[child] = follower{taken: ids}
	if e, stopped := tr.early[child]; stopped {
		delete(tr.early, child)
		tr.queue = append(tr.queue, e)
	}
}

// resume delivers a signal, unless that is 0. It detaches from a thread that has nothing to get.
func (tr *tracer) resume(tid int, signal unix.Signal) {
	request := unix.PTRACE_CONT
	switch f := tr.followed[tid]; {
	case f.taken == taken{}:
		request = unix.PTRACE_DETACH
		delete(tr.followed, tid)
	case f.executed:
		request = unix.PTRACE_SYSCALL
	}
	_ = ptraceValue(request, tid, uintptr(signal)) // it fails only if the thread was killed
}

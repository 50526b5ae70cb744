package bindowner

import (
	"errors"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
)

// idleTime is how long the server waits for another call.
const idleTime = 100 * time.Millisecond

// server handles one call at a time, on the thread that is the tracer.
type server struct {
	owner    *sudo.Owner
	abis     []*abi
	listener listener
	tracer   *tracer
	views    views
	// untraceable is the thread whose last call could not be taken over, and which repeats it.
	untraceable int
}

// Serve is the process that Watch starts.
func Serve() error {
	runtime.LockOSThread()
	owner := sudo.ReadConfig().Owner
	if owner == nil {
		return errors.New("the sandbox has no bind mounts")
	}
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return os.NewSyscallError("prctl", err)
	}
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP) // a service changes owners while it stops too
	changes, err := childSignals()
	if err != nil {
		return err
	}
	s := &server{owner: owner, abis: abis(), listener: listenerFD}
	s.tracer = newTracer(s.abis)
	for received := false; s.await(changes); {
		if !s.listener.hasReport() {
			continue
		}
		if !received {
			received = true
			_, _ = unix.Write(progressFD, []byte{1}) // without init, the sandbox ends anyway
		}
		if r, err := s.listener.receive(); err == nil {
			s.handle(r)
		}
	}
	return nil
}

// childSignals returns a descriptor that SIGCHLD makes readable.
func childSignals() (int, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return 0, os.NewSyscallError("eventfd", err)
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, unix.SIGCHLD)
	go func() {
		for range signals {
			_, _ = unix.Write(fd, []byte{1, 7: 0}) // it is readable if that fails
		}
	}()
	return fd, nil
}

// await serves the threads that are followed. It returns false once there is nothing left to do.
func (s *server) await(changes int) bool {
	var count [8]byte
	_, _ = unix.Read(changes, count[:]) // it fails if there was no signal
	s.tracer.dispatch(s.afterExec)
	timeout := -1
	if len(s.tracer.followed) == 0 {
		timeout = int(idleTime.Milliseconds())
	}
	n, err := unix.Poll([]unix.PollFd{{Fd: listenerFD, Events: unix.POLLIN}, {Fd: int32(changes), Events: unix.POLLIN}}, timeout)
	return n > 0 || errors.Is(err, unix.EINTR)
}

// request is a reported call, and what is known of its thread.
type request struct {
	report
	idCall
	view view
}

// replacement makes other calls in a thread, and returns the result for the reported one.
type replacement func(*thread) (uint64, unix.Errno)

func (s *server) handle(r report) {
	tid := int(r.tid)
	a := s.abis[slices.IndexFunc(s.abis, func(a *abi) bool { return a.arch == r.arch })] // the filter reports no other
	q := request{report: r, idCall: a.reported[r.number]}
	var err error
	if q.view, err = s.views.of(tid, s.owner); err != nil {
		s.listener.respond(r, unix.EAGAIN)
		return
	}
	replace := s.replacementFor(q)
	if replace == nil && s.listener.proceed(r) {
		return
	}
	if replace == nil {
		replace = func(t *thread) (uint64, unix.Errno) { return t.call(uint64(r.number), r.args[:5]...) }
	}
	if s.untraceable == tid {
		s.untraceable = 0
		s.refuse(q)
		return
	}
	t, err := s.tracer.interrupt(tid, func() bool { return s.listener.isWaiting(r) })
	switch {
	case err != nil:
		s.refuse(q)
	case t.entry.abi != a: // a 64-bit program has used the 32-bit interface
		s.untraceable = tid
		t.repeatCall()
	default:
		t.finishCall(replace(t))
	}
}

// replacementFor returns nil if the call is right as it is.
func (s *server) replacementFor(q request) replacement {
	switch {
	case q.kind == changeOwner:
		return s.forOwnerChange(q)
	case !s.owner.HasWritable() && s.owner.HasNamesake():
		return nil
	case q.kind == setGroups:
		return s.forGroups(q)
	}
	return s.forIDChange(q)
}

// refuse ends the call of a thread that cannot be traced, as under a debugger. A call that
// went ahead would leave a foreign file, and a faked one would leave a service with root's rights.
func (s *server) refuse(q request) {
	if q.kind != setGroups || !s.listener.proceed(q.report) {
		s.listener.respond(q.report, unix.EPERM)
	}
}

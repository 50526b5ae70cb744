package shim

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// instanceSandbox is the mode of an instance. Its shim supervises each of its commands in a goroutine.
type instanceSandbox struct {
	hostSandbox
	shared   instance
	commands sync.WaitGroup
	// drained becomes readable when the graceful commands of a stopping instance have ended; or it is -1.
	drained int
	// afterMain is set once the loop has seen the end of the main process.
	afterMain bool
	// mainWaits is set while the stop of the main process waits for the graceful commands.
	mainWaits bool
	// mainConn leads to the shim of a main process in a second sandbox; or it is -1.
	mainConn int
}

// instance is what an instance shares with the goroutines of its commands.
type instance struct {
	// stopped says why the instance ends, once it does.
	stopped  atomic.Pointer[string]
	graceful graceful
	main     mainSlot
	holder   *holder // may be nil
}

func (s *instanceSandbox) start() error {
	s.shared.holder = s.p.holder
	s.p.identity.Relays = true
	if err := s.shared.main.open(); err != nil {
		return err
	}
	err := s.hostSandbox.start()
	if s.p.server != nil {
		s.p.server.patience = unix.Timeval{Sec: 10} // its requests leave no file
	}
	return err
}

func (s *instanceSandbox) serve(conn int, request []byte, file int) (reply []byte, handled bool) {
	if nanos, ok := strings.CutPrefix(string(request), wire.AskRenew); ok {
		return s.renew(nanos), true
	}
	if string(request) != wire.AskStatus {
		s.memory.Expect()
	}
	var err error
	switch string(request) {
	case wire.AskStatus:
		s.memory.Check()
		status := s.p.status()
		status.HostMemory = s.oom.Read().Host > 0
		return encode(status), true
	case wire.AskWait: // conn stays open
	case wire.AskHold:
		go s.shared.hold(conn)
	case wire.AskHoldMain:
		err = s.holdMain(conn)
	case wire.AskSession:
		err = s.sendSession(conn)
	case wire.AskRun:
		err = s.startCommand(conn, file)
	default:
		return s.hostSandbox.serve(conn, request, file)
	}
	if err != nil {
		return encode(wire.ConnectReply{Refusal: err.Error()}), true
	}
	return nil, true
}

var errNotRunning = errors.New(wire.RefusedNotRunning)

func (s *instanceSandbox) serving() bool {
	return s.p.leader != 0 && s.p.out.cause == "" && s.p.out.end == nil && !s.p.killed
}

func (s *instanceSandbox) renew(nanos string) []byte {
	n, err := strconv.ParseInt(nanos, 10, 64)
	switch {
	case err != nil:
		return encode(wire.ConnectReply{Refusal: wire.RefusedMalformed})
	case !s.serving():
		return encode(wire.ConnectReply{Refusal: wire.RefusedNotRunning})
	}
	s.p.spec.Timeout = time.Duration(n)
	s.p.deadline = time.Now().Add(s.p.spec.Timeout)
	return encode(wire.ConnectReply{})
}

func (s *instanceSandbox) openSession() (int, error) {
	if !s.serving() {
		return -1, errNotRunning
	}
	ours, theirs, err := controlPair()
	if err != nil {
		return -1, err
	}
	defer unix.Close(theirs)
	if wire.Send(s.p.child.control, []byte{wire.MsgSession}, theirs) != nil {
		unix.Close(ours)
		return -1, errNotRunning
	}
	return ours, nil
}

// sendSession takes over conn unless it fails.
func (s *instanceSandbox) sendSession(conn int) error {
	session, err := s.openSession()
	if err != nil {
		return err
	}
	_ = wire.Send(conn, encode(wire.ConnectReply{}), session)
	unix.Close(session)
	unix.Close(conn)
	return nil
}

// startCommand supervises the execution in the directory file. It takes over conn unless it fails.
func (s *instanceSandbox) startCommand(conn, file int) error {
	session, err := s.openSession()
	if err != nil {
		return err
	}
	dir, err := unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		unix.Close(session)
		return err
	}
	p := newProcess("/proc/self/fd/" + strconv.Itoa(dir))
	p.served, p.identity, p.leader, p.child.control = true, s.p.identity, s.p.leader, session
	c := &instanceCommand{p: p, in: &s.shared, instanceDir: s.p.dir, conn: conn, cgroups: s.cgroups, oom: s.oom, memory: s.memory, forward: s.p.spec.Forward, limits: s.p.spec.Limits, stopping: -1}
	s.commands.Go(func() {
		if err := p.supervise(c.mode); err != nil {
			_ = wire.Send(conn, encode(wire.ConnectReply{Refusal: err.Error()}))
		} else {
			_ = wire.Send(conn, p.result().Encode()) // a later daemon reads the directory
		}
		unix.Close(conn)
		c.release()
		unix.Close(dir)
	})
	return nil
}

// holdMain takes over conn unless it fails.
func (s *instanceSandbox) holdMain(conn int) error {
	if !s.serving() {
		return errNotRunning
	}
	if !s.shared.main.taken.CompareAndSwap(false, true) {
		return errSecondMain
	}
	s.mainConn = conn
	s.commands.Go(func() { s.shared.followMain(conn) })
	return nil
}

// hold serves wire.AskHold.
func (in *instance) hold(conn int) {
	defer unix.Close(conn)
	event, err := in.graceful.add()
	if err != nil {
		return
	}
	defer in.graceful.remove(event)
	in.relayStop(conn, event)
}

// relayStop notifies a second sandbox when event becomes readable. It returns when conn does.
func (in *instance) relayStop(conn, event int) {
	fds := []unix.PollFd{{Fd: int32(conn), Events: unix.POLLIN}, {Fd: int32(event), Events: unix.POLLIN}}
	for fds[0].Revents == 0 {
		if _, err := unix.Poll(fds, -1); err != nil && err != unix.EINTR {
			return
		}
		if fds[1].Revents != 0 {
			_ = wire.Send(conn, []byte(wire.SaidStopping+*in.stopped.Load())) // the next poll notices a failure
			fds[1] = unix.PollFd{Fd: -1}
		}
	}
}

// terminate stops the main process, then the commands with their own grace time, and then the rest.
// The end of process 1 kills those commands, so they stop before a main process that has that id.
func (s *instanceSandbox) terminate() {
	s.shared.stopped.Store(new(s.p.out.reason))
	_ = s.cgroups.Thaw() // frozen processes can still be killed
	s.p.deadline = time.Time{}
	if s.mainIsProcessOne() && !s.afterMain {
		s.drained = s.shared.graceful.stop()
		s.mainWaits = s.drained >= 0
	}
	if !s.mainWaits {
		wake(s.shared.main.stop)
	}
	if !s.shared.main.taken.Load() {
		s.stopGraceful()
	}
}

func (s *instanceSandbox) mainIsProcessOne() bool {
	return s.shared.main.taken.Load() && s.mainConn < 0 && s.p.spec.Command.Profile.ProcessOne != ""
}

func (s *instanceSandbox) stopGraceful() {
	s.drained = s.shared.graceful.stop()
	if s.drained < 0 {
		s.stopRest()
	}
}

func (s *instanceSandbox) stopRest() {
	switch {
	case !s.p.killAt.IsZero() || s.p.killed:
	case s.afterMain:
		s.p.kill()
	default:
		s.p.terminate()
	}
}

func (s *instanceSandbox) descriptors() (end, event int) {
	if s.drained >= 0 || s.afterMain {
		return s.reaper.event, s.drained
	}
	return s.reaper.event, s.shared.main.ended
}

func (s *instanceSandbox) onEvent() {
	if s.drained < 0 {
		s.mainEnded(s.shared.main.end.Load())
		return
	}
	s.drained = -1
	if s.mainWaits {
		s.mainWaits = false
		wake(s.shared.main.stop)
		return
	}
	s.stopRest()
}

// mainEnded leaves the other commands their own grace time only if the main process was stopped.
func (s *instanceSandbox) mainEnded(end *wire.MainEnd) {
	s.afterMain = true
	if s.p.out.cause == "" {
		s.p.out.cause, s.p.out.reason, s.p.out.stopCause = wire.KindCancelled, end.Reason, exitcause.MainEnded
		s.terminate()
	}
	s.stopGraceful()
	if !end.Stopped {
		s.stopRest()
	}
}

// finish follows the verdicts of the commands, which also report the kills for memory.
func (s *instanceSandbox) finish() error {
	s.p.server.close()
	if s.mainConn >= 0 {
		_ = unix.Shutdown(s.mainConn, unix.SHUT_WR) // it may have ended
	}
	s.commands.Wait()
	s.explainSetup()
	usage := s.remove()
	exit := s.p.out.verdict()
	exit.Usage = usage
	if end := s.shared.main.end.Load(); end != nil {
		exit.Main = &end.MainExit
	}
	return s.p.record(exit)
}

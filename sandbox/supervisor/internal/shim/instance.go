package shim

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// instance is what an instance's shim shares with the goroutines that supervise its commands.
// A process for each command would cost more than the command.
type instance struct {
	commands sync.WaitGroup
	// stopped says why the instance ends, once it does.
	stopped  atomic.Pointer[string]
	graceful graceful
}

// guest is the part of a run that is a command in an instance.
type guest struct {
	*instance
	cgroups  proc.Cgroups
	pid      uint32
	oomKills int64 // of the instance, when the command started
}

// serveInstance handles the requests that only an instance has. file is the caller's.
func (r *run) serveInstance(conn int, request string, file int) (reply []byte, handled bool) {
	if nanos, ok := strings.CutPrefix(request, wire.AskRenew); ok {
		return r.renew(nanos), true
	}
	switch request {
	case wire.AskWait:
		return nil, true // conn stays open
	case wire.AskHold:
		go r.instance.hold(conn)
		return nil, true
	case wire.AskSession, wire.AskRun:
	default:
		return nil, false
	}
	session, err := r.openSession()
	if err == nil && request == wire.AskRun {
		err = r.startCommand(conn, file, session)
	} else if err == nil {
		_ = wire.Send(conn, encode(wire.ConnectReply{}), session)
		unix.Close(session)
		unix.Close(conn)
	}
	if err != nil {
		return encode(wire.ConnectReply{Refusal: err.Error()}), true
	}
	return nil, true
}

var errNotRunning = errors.New(wire.RefusedNotRunning)

func (r *run) serving() bool {
	return r.leader != 0 && r.out.cause == "" && r.out.end == nil && !r.killed
}

func (r *run) renew(nanos string) []byte {
	n, err := strconv.ParseInt(nanos, 10, 64)
	switch {
	case err != nil:
		return encode(wire.ConnectReply{Refusal: wire.RefusedMalformed})
	case !r.serving():
		return encode(wire.ConnectReply{Refusal: wire.RefusedNotRunning})
	}
	r.spec.Timeout = time.Duration(n)
	r.deadline = time.Now().Add(r.spec.Timeout)
	return encode(wire.ConnectReply{})
}

func (r *run) openSession() (int, error) {
	if !r.serving() {
		return -1, errNotRunning
	}
	ours, theirs, err := controlPair()
	if err != nil {
		return -1, err
	}
	defer unix.Close(theirs)
	if wire.Send(r.child.control, []byte{wire.MsgSession}, theirs) != nil {
		unix.Close(ours)
		return -1, errNotRunning
	}
	return ours, nil
}

// startCommand takes over session, and conn unless it fails.
func (r *run) startCommand(conn, file, session int) error {
	dir, err := unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		unix.Close(session)
		return err
	}
	c := newRun("/proc/self/fd/" + strconv.Itoa(dir))
	c.identity, c.leader, c.spec.Forward = r.identity, r.leader, r.spec.Forward
	c.spec.Limits = r.spec.Limits
	c.guest, c.child = &guest{instance: r.instance, cgroups: r.cgroups}, launched{control: session, out: -1, err: -1}
	r.instance.commands.Go(func() {
		if err := c.superviseCommand(); err != nil {
			_ = wire.Send(conn, encode(wire.ConnectReply{Refusal: err.Error()}))
		}
		unix.Close(conn)
		c.release()
		unix.Close(dir)
	})
	return nil
}

// superviseCommand is Supervise for a command in an instance.
func (r *run) superviseCommand() error {
	lock, err := execdir.LockForShim(r.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := refuseIfDone(r.dir); err != nil {
		return err
	}
	r.started = time.Now()
	if err := r.beginCommand(); err != nil {
		return r.finish(err.Error())
	}
	if r.spec.MainFirst {
		if event, err := r.guest.graceful.add(); err == nil { // otherwise it ends with its instance
			r.graceEvent = event
			defer r.guest.graceful.remove(event)
		}
	}
	r.loop()
	r.explainCommand()
	return r.finish("")
}

func (r *run) beginCommand() (err error) {
	forward, limits := r.spec.Forward, r.spec.Limits
	if r.spec, err = execdir.ReadSpec(r.dir); err != nil {
		return err
	}
	r.spec.Forward, r.input, r.guest.oomKills = forward, newInput(r.spec.Input, r.hangUp), r.guest.cgroups.OomKills()
	r.spec.Limits = limits
	table := &fdTable{}
	defer table.close()
	session := r.child.control
	err = addStdio(table, r.dir, &r.spec, &r.child)
	if r.child.control = session; err == nil {
		err = r.prepare()
	}
	if err == nil {
		err = r.shimFile.PublishJSON("identity", r.identity)
	}
	if err == nil {
		fds := table.descriptors()
		err = wire.StartSession(session, r.spec.Command, r.spec.Input, int(fds[0]), int(fds[1]), int(fds[2]))
	}
	if err != nil {
		return fmt.Errorf("start the command: %w", err)
	}
	if r.input == nil || !r.input.terminal {
		r.startPump(r.child.out)
	}
	if r.spec.Timeout > 0 {
		r.deadline = r.started.Add(r.spec.Timeout)
	}
	r.checkCancel()
	return nil
}

// explainCommand attributes a failure to the instance's end or its memory limit.
func (r *run) explainCommand() {
	r.noteInstanceStop()
	r.out.oomKills = r.guest.cgroups.OomKills() - r.guest.oomKills
}

// noteInstanceStop cancels a command whose instance stops, whatever status it exits with.
// The instance sets stopped before it signals any process.
func (r *run) noteInstanceStop() {
	if r.guest == nil {
		return
	}
	if why := r.guest.stopped.Load(); why != nil {
		r.out.cutOff(*why)
	}
}

// release closes what a shim's exit would. It discards what background processes still
// write, because a closed pipe would kill them.
func (r *run) release() {
	r.child.close()
	r.connects.expire(time.Now().Add(connectPatience))
	if r.shimFile != nil {
		r.shimFile.Close()
	}
	if r.input != nil && r.input.fd >= 0 {
		unix.Close(r.input.fd)
	}
	if r.pump == nil {
		return
	}
	<-r.pump.done
	unix.Close(r.pump.stop)
	for _, fd := range r.pump.open {
		if r.input != nil && r.input.terminal || unix.SetNonblock(fd, true) != nil {
			unix.Close(fd)
		} else {
			go discard(os.NewFile(uintptr(fd), "output"))
		}
	}
}

func discard(f *os.File) {
	defer f.Close()
	for buf := make([]byte, 4096); ; {
		if _, err := f.Read(buf); err != nil {
			return
		}
	}
}

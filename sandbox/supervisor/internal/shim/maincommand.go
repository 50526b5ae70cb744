package shim

import (
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// mainSlot connects the loop of an instance with that of its main process, which may come at any time.
type mainSlot struct {
	// stop and ended are eventfds. The instance writes the first, and the main process the second.
	stop, ended int
	taken       atomic.Bool
	end         atomic.Pointer[wire.MainEnd]
}

var errSecondMain = errors.New("the instance already has a main process")

func (s *mainSlot) open() (err error) {
	if s.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		return err
	}
	s.ended, err = unix.Eventfd(0, unix.EFD_CLOEXEC)
	return err
}

// mainCommand is the mode of an instance's main process.
type mainCommand struct {
	*instanceCommand
	hasSlot bool
}

func (c *mainCommand) start() error {
	c.hasSlot = c.in.main.taken.CompareAndSwap(false, true)
	if !c.hasSlot {
		return errSecondMain
	}
	return c.instanceCommand.start()
}

func (c *mainCommand) descriptors() (end, event int) {
	if c.notified {
		return -1, -1
	}
	return -1, c.in.main.stop
}

func (c *mainCommand) onEvent() {
	c.notified = true
	if c.p.out.cutOff(*c.in.stopped.Load()) {
		c.terminate()
	}
}

// terminate ends a pause, because the process may need the others to shut down.
func (c *mainCommand) terminate() {
	// After a failure of these, the kill still follows.
	_ = c.cgroups.Thaw()
	_ = wire.Send(c.p.child.control, []byte{wire.MsgResume})
	mainSignals{c.p}.terminate()
}

func (c *mainCommand) serve(conn int, request []byte, file int) (reply []byte, handled bool) {
	if reply, handled := (mainSignals{c.p}).serve(request); handled {
		return reply, true
	}
	return c.instanceCommand.serve(conn, request, file)
}

// finish stops the instance, once the log has all output.
func (c *mainCommand) finish() error {
	err := c.instanceCommand.finish()
	slot, out := &c.in.main, c.p.out
	if !c.hasSlot {
		return err
	}
	slot.end.Store(mainEndOf(c.p))
	// Without any of these, init has died, and the instance finds out why.
	if out.end != nil || out.cause != "" || out.failure != nil || out.broken != "" {
		wake(slot.ended)
	}
	return err
}

func mainEndOf(p *process) *wire.MainEnd {
	exit := wire.MainExit{Code: mainCode(p.out, *p.spec.Main), OOMKilled: p.out.oomKills.All > 0}
	return &wire.MainEnd{MainExit: exit, Reason: "its main process " + mainFate(p.out), Stopped: p.out.cause != ""}
}

func mainCode(out outcome, stop wire.MainStop) int {
	const signaled = 128
	switch {
	case out.failure != nil:
		return *failedStart(out.failure).Code
	case out.broken != "":
		return wire.CodeNotStarted
	case out.end == nil:
		return signaled + int(syscall.SIGKILL)
	case out.end.Status.Signaled():
		return signaled + int(out.end.Status.Signal())
	case out.cause != "" && !stop.Planned && out.end.Status.ExitStatus() == 0:
		return signaled + int(stop.Signal)
	}
	return out.end.Status.ExitStatus()
}

// mainFate leaves out the details that may name host paths.
func mainFate(out outcome) string {
	switch exit := out.verdict(); {
	case out.cause != "":
		return "was stopped: " + out.reason
	case out.failure != nil, out.brokenCause != "":
		return fmt.Sprintf("could not start: %.500s", exit.Detail)
	case out.broken != "":
		return "could not start"
	case exit.Limit != "":
		return "failed: " + exit.Detail
	case exit.Code != nil:
		return fmt.Sprintf("exited with code %d", *exit.Code)
	default:
		return "was ended by " + exit.Signal
	}
}

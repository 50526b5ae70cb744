package shim

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// mainSlot connects the loop of an instance with that of its main process, which may come at any time.
type mainSlot struct {
	// stop and ended are eventfds. The instance writes the first, and the main process the second.
	stop, ended int
	holder      atomic.Pointer[mainCommand]
	end         atomic.Pointer[mainEnd]
}

type mainEnd struct {
	wire.MainExit
	// reason is why the instance stops, unless it is already stopping.
	reason string
	// stopped is false if the process ended by itself.
	stopped bool
}

func (s *mainSlot) open() (err error) {
	if s.stop, err = unix.Eventfd(0, unix.EFD_CLOEXEC); err != nil {
		return err
	}
	s.ended, err = unix.Eventfd(0, unix.EFD_CLOEXEC)
	return err
}

// mainCommand is the mode of an instance's main process.
type mainCommand struct{ *instanceCommand }

func (c *mainCommand) start() error {
	if !c.in.main.holder.CompareAndSwap(nil, c) {
		return errors.New("the instance already has a main process")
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
	p := c.p
	// After a failure of any of these, the kill still follows.
	_ = c.cgroups.Thaw()
	_ = wire.Send(p.child.control, []byte{wire.MsgResume})
	_ = c.signal(p.spec.Main.Signal)
	p.killAt = earliest(p.killAt, time.Now().Add(p.spec.Main.Timeout))
}

func (c *mainCommand) signal(signal syscall.Signal) error {
	return wire.Send(c.p.child.control, []byte{wire.MsgSignal + byte(signal)})
}

func (c *mainCommand) serve(conn int, request []byte, file int) (reply []byte, handled bool) {
	onlySignal := bytes.HasPrefix(request, []byte(wire.AskSignal))
	if !onlySignal && !bytes.HasPrefix(request, []byte(wire.AskStopWith)) {
		return c.instanceCommand.serve(conn, request, file)
	}
	_, body, _ := bytes.Cut(request, []byte(" "))
	var stop wire.MainStop
	var response wire.ConnectReply
	switch {
	case json.Unmarshal(body, &stop) != nil:
		response.Refusal = wire.RefusedMalformed
	case !onlySignal:
		c.stopWith(stop)
	case c.signal(stop.Signal) != nil:
		response.Refusal = wire.RefusedNotRunning
	}
	return encode(response), true
}

func (c *mainCommand) stopWith(stop wire.MainStop) {
	before := *c.p.spec.Main
	c.p.spec.Main = &stop
	if c.p.out.cause == "" {
		return
	}
	stop.Planned = before.Planned
	if stop != before {
		c.terminate()
	}
}

// finish stops the instance, once the log has all output.
func (c *mainCommand) finish() error {
	err := c.instanceCommand.finish()
	slot, out := &c.in.main, c.p.out
	if slot.holder.Load() != c {
		return err
	}
	code := mainCode(out, *c.p.spec.Main)
	slot.end.Store(&mainEnd{wire.MainExit{Code: code, OOMKilled: out.oomKills > 0}, "its main process " + mainFate(out), out.cause != ""})
	// Without any of these, init has died, and the instance finds out why.
	if out.end != nil || out.cause != "" || out.failure != nil || out.broken != "" {
		wake(slot.ended)
	}
	return err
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

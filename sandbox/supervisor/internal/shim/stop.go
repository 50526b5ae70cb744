package shim

import (
	"cmp"
	"os"
	"strings"
	"time"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// breakOff gives up on a sandbox that can't be set up.
func (p *process) breakOff(why string) {
	p.out.broken = cmp.Or(p.out.broken, why)
	p.kill()
}

// stop asks the command to end and sets the time of its kill. Only the first
// cause counts, and none after the leader's own end.
func (p *process) stop(cause wire.Kind, reason string) {
	if p.out.cause != "" || p.out.end != nil {
		return
	}
	p.out.cause, p.out.reason = cause, reason
	p.mode.terminate()
}

// hangUp ends a terminal's session, which has to begin before: until the leader
// runs, it would take the message to init for its own.
func (p *process) hangUp() {
	if p.leader == 0 {
		p.hungUp = true
		return
	}
	_ = wire.Send(p.child.control, []byte{wire.MsgHangUp})
}

// kill ends the whole namespace: by init, which first counts what its processes
// used, and, should that fail, at once.
func (p *process) kill() {
	if p.leader != 0 && !p.gentle && wire.Send(p.child.control, []byte{wire.MsgKill}) == nil {
		p.gentle = true
		p.killAt = time.Now().Add(wire.KillPatience)
		return
	}
	p.killed = true
	p.mode.kill()
}

// checkCancel obeys the cancel file, if there is one.
func (p *process) checkCancel() {
	b, err := os.ReadFile(p.path(execdir.CancelFile))
	if err != nil {
		return
	}
	p.stop(wire.KindCancelled, cmp.Or(strings.TrimSpace(string(b)), "cancelled"))
}

// terminate has init send SIGTERM, and sets the time of the kill.
func (p *process) terminate() {
	if p.killRequested { // SIGTERM could run a handler, or end the command before SIGKILL does
		return
	}
	order := byte(wire.MsgTerm)
	if p.spec.MainFirst {
		order = wire.MsgTermMain
	}
	if p.leader == 0 || wire.Send(p.child.control, []byte{order}) != nil {
		p.kill()
		return
	}
	if p.input != nil && p.input.terminal && !p.spec.MainFirst {
		p.hangUp() // interactive shells ignore SIGTERM
	}
	p.killAt = time.Now().Add(p.spec.Grace)
}

// inGrace reports whether a command with its own grace time was asked to end. It may outlive its leader.
func (p *process) inGrace() bool { return p.spec.MainFirst && p.out.cause != "" }

// cutGrace leaves a command at most the default grace time.
func (p *process) cutGrace() {
	if p.inGrace() {
		p.killAt = earliest(p.killAt, time.Now().Add(wire.DefaultGrace))
	}
}

// stopWithInstance is stop for a command whose instance stops.
func (p *process) stopWithInstance(reason string) {
	if p.out.cutOff(reason) {
		p.terminate()
	}
}

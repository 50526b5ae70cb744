package shim

import (
	"time"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// terminate has init send SIGTERM, and sets the time of the kill.
func (r *run) terminate() {
	order := byte(wire.MsgTerm)
	if r.spec.MainFirst {
		order = wire.MsgTermMain
	}
	if r.leader == 0 || wire.Send(r.child.control, []byte{order}) != nil {
		r.kill()
		return
	}
	if r.input != nil && r.input.terminal && !r.spec.MainFirst {
		r.hangUp() // interactive shells ignore SIGTERM
	}
	r.killAt = time.Now().Add(r.spec.Grace)
}

// inGrace reports whether a command with its own grace time was asked to end. It may outlive its leader.
func (r *run) inGrace() bool { return r.spec.MainFirst && r.out.cause != "" }

// cutGrace leaves a command at most the default grace time.
func (r *run) cutGrace() {
	if r.inGrace() {
		r.killAt = earliest(r.killAt, time.Now().Add(wire.DefaultGrace))
	}
}

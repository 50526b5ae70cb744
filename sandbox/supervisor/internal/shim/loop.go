package shim

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/fdwait"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// What the loop waits for, by the place in its list.
const (
	pollEnd     = iota // of the sandbox
	pollControl        // init's messages
	pollServer         // the daemon's requests
	pollRelay          // the same, before there is a socket
	pollEvent          // the mode's own
	pollQuota          // an end of a walk
	pollInput          // space for input
	pollCount
)

// loop serves everything that happens until no process of the command is left.
func (p *process) loop() {
	waiter := p.newWaiter()
	defer waiter.Close()
	for !p.mode.over() {
		fds := p.pollList()
		err := waiter.Poll(fds[:], p.nextDeadline())
		if err != nil && err != unix.EINTR { //nolint:errorlint // Poll does not wrap it
			p.breakOff("poll: " + err.Error())
		}
		// The leader's report first: an end of its own outranks a time-out.
		if fds[pollControl].Revents != 0 && !p.readControl() {
			p.disconnected = true
			continue
		}
		if fds[pollServer].Revents != 0 {
			p.server.serve()
		}
		if fds[pollRelay].Revents != 0 {
			p.server.serveRelay()
		}
		p.input.polled(fds[pollInput].Revents)
		if fds[pollEvent].Revents != 0 {
			p.mode.onEvent()
		}
		if fds[pollEnd].Revents != 0 {
			p.readControl()
			return
		}
		now := time.Now()
		p.quota.check(now, fds[pollQuota].Revents != 0)
		p.checkDeadlines(now)
	}
}

func (p *process) pollList() (fds [pollCount]unix.PollFd) {
	for i := range fds {
		fds[i] = unix.PollFd{Fd: -1, Events: unix.POLLIN}
	}
	end, event := p.mode.descriptors()
	fds[pollEnd].Fd, fds[pollEvent].Fd = int32(end), int32(event)
	fds[pollInput] = p.input.pollFd()
	if !p.disconnected {
		fds[pollControl].Fd = int32(p.child.control)
	}
	if p.server != nil {
		fds[pollServer].Fd, fds[pollRelay].Fd = int32(p.server.fd), int32(p.server.relay)
	}
	if p.quota != nil {
		fds[pollQuota].Fd = int32(p.quota.event)
	}
	return fds
}

// newWaiter returns nil for a process that has a shim of its own, whose loop is locked to a thread.
func (p *process) newWaiter() *fdwait.Waiter {
	if !p.served {
		return nil
	}
	return fdwait.New()
}

// nextDeadline returns zero if there is none.
func (p *process) nextDeadline() time.Time {
	next := p.deadline
	if !p.killAt.IsZero() {
		next = p.killAt
	}
	if p.killed {
		next = time.Time{}
	} else {
		next = earliest(next, p.quota.wakeAt())
	}
	next = earliest(next, p.server.wakeAt())
	return earliest(earliest(next, p.input.wakeAt()), p.connects.wakeAt())
}

func (p *process) checkDeadlines(now time.Time) {
	p.input.expire(now)
	p.connects.expire(now)
	p.server.bindIfDue(now)
	switch {
	case p.killed:
	case !p.killAt.IsZero():
		if !now.Before(p.killAt) {
			p.kill()
		}
	case p.deadline.IsZero() || now.Before(p.deadline):
	case p.leader == 0:
		p.out.setupTimedOut()
		p.kill()
	default:
		p.stop(wire.KindTimedOut, fmt.Sprintf("the time limit of %s passed", p.spec.Timeout))
	}
}

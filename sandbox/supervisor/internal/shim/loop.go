package shim

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// What the loop waits for, by the place in its list.
const (
	pollEnd     = iota // of the sandbox
	pollControl        // init's messages
	pollServer         // the daemon's requests
	pollEvent          // the mode's own
	pollQuota          // an end of a walk
	pollInput          // space for input
	pollCount
)

// loop serves everything that happens until no process of the command is left.
func (p *process) loop() {
	for !p.mode.over() {
		fds := p.pollList()
		_, err := unix.Ppoll(fds[:], p.untilNextDeadline(), nil)
		if err != nil && err != unix.EINTR {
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
		fds[pollServer].Fd = int32(p.server.fd)
	}
	if p.quota != nil {
		fds[pollQuota].Fd = int32(p.quota.event)
	}
	return fds
}

func (p *process) untilNextDeadline() *unix.Timespec {
	next := p.deadline
	if !p.killAt.IsZero() {
		next = p.killAt
	}
	if p.killed {
		next = time.Time{}
	} else {
		next = earliest(next, p.quota.wakeAt())
	}
	next = earliest(earliest(next, p.input.wakeAt()), p.connects.wakeAt())
	if next.IsZero() {
		return nil
	}
	ts := unix.NsecToTimespec(max(time.Until(next), 0).Nanoseconds())
	return &ts
}

func (p *process) checkDeadlines(now time.Time) {
	p.input.expire(now)
	p.connects.expire(now)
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

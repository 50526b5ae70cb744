package outage

import (
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
)

const (
	// maxWaiting limits the connections that are held, and the names. Further connections wait in the kernel.
	maxWaiting = 256
	// busyTick is the time between two checks of the requests that wait, and idleTick applies without any.
	busyTick, idleTick = 100 * time.Millisecond, time.Second
	// restTime limits the CPU time that a flood of requests takes.
	restTime = time.Millisecond
)

// standIn serves a sandbox during one outage. The Watch's lock guards it, except in wait.
type standIn struct {
	log *Log
	// shared is the daemon's listener. The others are the supervisor's.
	shared    listener
	listeners []listener
	hosts     hosts
	conns     []*connection
	// resolver is nil without a router.
	resolver *resolver

	// Only the goroutine that calls wait uses these.
	polled []unix.PollFd
	tick   time.Duration
}

type listener struct {
	kind Kind
	fd   int
}

func (l listener) close() {
	if l.fd >= 0 {
		_ = unix.Close(l.fd)
	}
}

func newStandIn(box Sandbox, b brief) *standIn {
	s := &standIn{log: box.Log, shared: b.listener, hosts: b.hosts}
	if b.listener.fd >= 0 {
		s.listeners = []listener{b.listener}
	}
	if box.Router != nil {
		s.resolver = &resolver{Sandbox: box, socket: box.Router.Sockets[sandboxnet.DNSSocket], hosts: b.hosts, waiting: map[string]*lookup{}}
		for _, fd := range box.Router.Sockets[sandboxnet.FirstListener:] {
			s.listeners = append(s.listeners, listener{Direct, fd})
		}
	}
	for _, fd := range box.HostPorts {
		s.listeners = append(s.listeners, listener{HostPort, fd})
	}
	for _, l := range s.listeners {
		_ = unix.SetNonblock(l.fd, true) // the descriptor is valid
	}
	return s
}

// step takes the new requests, and records those that have failed.
func (s *standIn) step() {
	for _, l := range s.listeners {
		s.accept(l)
	}
	s.conns = slices.DeleteFunc(s.conns, func(c *connection) bool {
		state := c.check()
		if state == failed {
			s.fail(c)
		}
		if state == withdrawn {
			c.close()
		}
		return state != waits
	})
	if s.resolver != nil {
		s.resolver.step()
	}
	s.log.save()
}

func (s *standIn) accept(l listener) {
	for len(s.conns) < maxWaiting {
		fd, _, err := unix.Accept4(l.fd, unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK)
		if err != nil {
			return
		}
		s.conns = append(s.conns, newConnection(l.kind, fd))
	}
}

// fail saves the log first, because the client's command may end as soon as it has the refusal.
func (s *standIn) fail(c *connection) {
	if what := c.describe(s.hosts); what != "" {
		s.log.add(c.began, what)
		s.log.save()
	}
	c.refuse()
}

// plan chooses what wait waits for.
func (s *standIn) plan() {
	s.polled, s.tick = s.polled[:0], idleTick
	if len(s.conns) > 0 || s.resolver != nil && len(s.resolver.waiting) > 0 {
		s.tick = busyTick
	}
	if s.resolver != nil {
		s.polled = append(s.polled, unix.PollFd{Fd: int32(s.resolver.socket), Events: unix.POLLIN})
	}
	if len(s.conns) == maxWaiting {
		return
	}
	for _, l := range s.listeners {
		s.polled = append(s.polled, unix.PollFd{Fd: int32(l.fd), Events: unix.POLLIN})
	}
}

func (s *standIn) wait() {
	time.Sleep(restTime)
	_, _ = unix.Poll(s.polled, int(s.tick.Milliseconds())) // the next step finds out what has happened
}

// handOver ends the outage. A caller of skerry-lease repeats its request by itself.
func (s *standIn) handOver(daemon *os.File) {
	for more := true; more; {
		s.step()
		more = len(s.conns) == maxWaiting
		for _, c := range s.conns {
			if c.kind != Lease && send(daemon, message{kind: c.kind, file: c.fd}) != nil {
				s.fail(c)
				more = false
				continue
			}
			c.close()
		}
		s.conns = nil
	}
	if s.resolver != nil {
		s.resolver.handOver(daemon)
	}
	s.shared.close()
}

func (s *standIn) abandon() {
	s.step()
	for _, c := range s.conns {
		s.fail(c)
	}
	if s.resolver != nil {
		s.resolver.abandon()
	}
	s.log.save()
	s.shared.close()
}

package shim

import (
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// socketDelay is how long a relayed server does without its socket, also after a failure to create it.
const socketDelay = time.Second

// relayed returns a server that gets its connections from the daemon that started the command.
// Creating and removing a socket's file would be a large part of a short command's cost.
func relayed(p *process, conn int) *server {
	s := newServer(p)
	s.relay, s.bindAt = conn, time.Now().Add(socketDelay)
	return s
}

// serveRelay handles one message. If the daemon is gone, the next one needs the socket.
func (s *server) serveRelay() {
	n, _, conn, err := wire.Receive(s.relay, make([]byte, len(wire.AskRelay)), unix.MSG_DONTWAIT)
	switch {
	case conn >= 0:
		s.handle(conn)
	case n == 0 && !errors.Is(err, unix.EAGAIN):
		s.relay = -1
		if s.fd < 0 {
			s.bindAt = time.Now()
		}
	}
}

// wakeAt accepts a nil server.
func (s *server) wakeAt() time.Time {
	if s == nil {
		return time.Time{}
	}
	return s.bindAt
}

// bindIfDue accepts a nil server.
func (s *server) bindIfDue(now time.Time) {
	if due := s.wakeAt(); due.IsZero() || now.Before(due) {
		return
	}
	s.bindAt = time.Time{}
	if s.bind() != nil {
		s.bindAt = now.Add(socketDelay)
	}
	s.p.checkCancel() // another daemon may have found no socket
}

package shim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// server answers the daemon. The socket lies in the execution's directory,
// which only the daemon's user can enter.
type server struct {
	p    *process
	fd   int // or -1
	name string
	buf  []byte // as large as a request can be, once input is taken
	// patience is how long a client may take to send its request.
	patience unix.Timeval
	// relay is the daemon's connection that brings further ones, or -1. The server does not close it.
	relay int
	// bindAt is when a relayed server creates its socket, or zero.
	bindAt time.Time
}

func newServer(p *process) *server {
	return &server{p: p, fd: -1, relay: -1, name: p.path(execdir.SockFile), patience: unix.Timeval{Usec: 100_000}}
}

// listen needs a short name of p's directory: a socket's path is
// limited to 108 bytes.
func listen(p *process) (*server, error) {
	s := newServer(p)
	if err := s.bind(); err != nil {
		return nil, fmt.Errorf("shim socket: %w", err)
	}
	return s, nil
}

func (s *server) bind() error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	_ = unix.Unlink(s.name)
	if err = unix.Bind(fd, &unix.SockaddrUnix{Name: s.name}); err == nil {
		err = unix.Listen(fd, 16)
	}
	if err != nil {
		unix.Close(fd)
		return err
	}
	s.fd = fd
	return nil
}

// serve handles the connections that wait.
func (s *server) serve() {
	for {
		conn, _, err := unix.Accept4(s.fd, unix.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		s.handle(conn)
	}
}

// handle takes over conn. A client that says nothing is cut
// off after a moment: it must not keep the shim from its other duties. A busy
// host can make a canceller that slow; its wish is in its file by then.
func (s *server) handle(conn int) {
	_ = unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &s.patience)
	buf := s.buffer()
	n, _, file, err := wire.Receive(conn, buf, 0)
	if err != nil || n == 0 {
		s.p.checkCancel()
		unix.Close(conn)
		return
	}
	reply := s.react(conn, buf[:n], file)
	if file >= 0 {
		unix.Close(file)
	}
	if reply != nil { // otherwise it comes later, and conn is closed then
		_ = wire.Send(conn, reply)
		unix.Close(conn)
	}
}

func (s *server) buffer() []byte {
	if s.buf == nil {
		size := wire.MaxControlMsg
		if s.p.input != nil {
			size = wire.MaxInputRequest
		}
		s.buf = make([]byte, size)
	}
	return s.buf
}

// react gives the answer to a request, or nil for one that has to wait.
func (s *server) react(conn int, request []byte, file int) []byte {
	if reply, handled := s.p.mode.serve(conn, request, file); handled {
		return reply
	}
	switch {
	case bytes.HasPrefix(request, []byte(wire.AskInput)):
		return s.takeInput(conn, request)
	case bytes.HasPrefix(request, []byte(wire.AskResize)):
		w, ok := wire.ParseResize(request)
		if !ok {
			return encode(wire.ConnectReply{Refusal: wire.RefusedMalformed})
		}
		return encode(wire.ConnectReply{Refusal: s.p.input.resize(w)})
	case s.p.network.serve(s.p, conn, request):
		return nil
	case bytes.HasPrefix(request, []byte(wire.AskConnect)):
		if refusal := s.p.connects.ask(s.p, conn, request); refusal != "" {
			return encode(wire.ConnectReply{Refusal: refusal})
		}
		return nil
	}
	return s.answer(string(request))
}

func (s *server) takeInput(conn int, request []byte) []byte {
	if s.p.input == nil {
		return encode(wire.InputAnswer{Refusal: wire.RefusedNotInteractive})
	}
	q, ok := wire.ParseInputRequest(request)
	if !ok {
		return encode(wire.InputAnswer{Refusal: wire.RefusedMalformed})
	}
	s.p.input.flush()
	a := s.p.input.accept(q)
	waits := s.p.input.full() && a.Refusal == "" && !a.Closed && a.Written == 0 && len(q.Data) > 0
	if waits && s.p.input.park(conn) {
		return nil
	}
	s.p.input.flush()
	a.Closed = s.p.input.isClosed()
	return encode(a)
}

func (s *server) answer(request string) []byte {
	if reason, ok := strings.CutPrefix(request, wire.AskKill); ok {
		s.p.killRequested = true
		s.p.stop(wire.KindCancelled, reason)
		s.p.kill()
		return []byte(wire.SaidOK)
	}
	switch request {
	case wire.AskStatus:
		return encode(s.p.status())
	case wire.AskCancel:
		s.p.checkCancel()
		return []byte(wire.SaidOK)
	}
	return []byte("unknown request")
}

func (s *server) close() {
	if s != nil && s.fd >= 0 {
		unix.Close(s.fd)
		_ = unix.Unlink(s.name)
		s.fd = -1
	}
}

// encode returns an answer as JSON.
func encode(answer any) []byte {
	b, err := json.Marshal(answer)
	if err != nil {
		return []byte(err.Error())
	}
	return b
}

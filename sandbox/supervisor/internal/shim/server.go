package shim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// server answers the daemon. The socket lies in the execution's directory,
// which only the daemon's user can enter.
type server struct {
	fd   int
	name string
	buf  []byte // as large as a request can be, once input is taken
}

// listen binds name, relative to the current directory: a socket's path is
// limited to 108 bytes.
func listen(name string) (*server, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("shim socket: %w", err)
	}
	_ = unix.Unlink(name)
	if err = unix.Bind(fd, &unix.SockaddrUnix{Name: name}); err == nil {
		err = unix.Listen(fd, 16)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("shim socket: %w", err)
	}
	return &server{fd: fd, name: name}, nil
}

// serve handles the connections that wait. A client that says nothing is cut
// off after a moment: it must not keep the shim from its other duties. A busy
// host can make a canceller that slow; its wish is in its file by then.
func (s *server) serve(r *run) {
	for {
		conn, _, err := unix.Accept4(s.fd, unix.SOCK_CLOEXEC)
		if err != nil {
			return
		}
		patience := unix.Timeval{Usec: 100_000}
		if r.instance != nil { // its requests leave no file
			patience = unix.Timeval{Sec: 10}
		}
		_ = unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &patience)
		buf := s.buffer(r)
		if n, _, file, err := wire.Receive(conn, buf, 0); err == nil && n > 0 {
			reply := r.react(conn, buf[:n], file)
			if file >= 0 {
				unix.Close(file)
			}
			if reply == nil {
				continue // it comes later, and conn is closed then
			}
			_ = wire.Send(conn, reply)
		} else {
			r.checkCancel()
		}
		unix.Close(conn)
	}
}

func (s *server) buffer(r *run) []byte {
	if s.buf == nil {
		size := wire.MaxControlMsg
		if r.input != nil {
			size = wire.MaxInputRequest
		}
		s.buf = make([]byte, size)
	}
	return s.buf
}

// react gives the answer to a request, or nil for one that has to wait.
func (r *run) react(conn int, request []byte, file int) []byte {
	if r.instance != nil {
		if reply, handled := r.serveInstance(conn, string(request), file); handled {
			return reply
		}
	}
	switch {
	case bytes.HasPrefix(request, []byte(wire.AskInput)):
		return r.takeInput(conn, request)
	case bytes.HasPrefix(request, []byte(wire.AskResize)):
		w, ok := wire.ParseResize(request)
		if !ok {
			return encode(wire.ConnectReply{Refusal: wire.RefusedMalformed})
		}
		return encode(wire.ConnectReply{Refusal: r.input.resize(w)})
	case bytes.HasPrefix(request, []byte(wire.AskConnect)):
		if refusal := r.connect(conn, request); refusal != "" {
			return encode(wire.ConnectReply{Refusal: refusal})
		}
		return nil
	}
	return r.answer(string(request))
}

func (r *run) takeInput(conn int, request []byte) []byte {
	if r.input == nil {
		return encode(wire.InputAnswer{Refusal: wire.RefusedNotInteractive})
	}
	q, ok := wire.ParseInputRequest(request)
	if !ok {
		return encode(wire.InputAnswer{Refusal: wire.RefusedMalformed})
	}
	r.input.flush()
	a := r.input.accept(q)
	waits := r.input.full() && a.Refusal == "" && !a.Closed && a.Written == 0 && len(q.Data) > 0
	if waits && r.input.park(conn) {
		return nil
	}
	r.input.flush()
	a.Closed = r.input.isClosed()
	return encode(a)
}

func (r *run) answer(request string) []byte {
	if reason, ok := strings.CutPrefix(request, wire.AskKill); ok {
		r.stop(wire.KindCancelled, reason)
		r.kill()
		return []byte(wire.SaidOK)
	}
	switch request {
	case wire.AskStatus:
		return encode(r.status())
	case wire.AskCancel:
		r.checkCancel()
		return []byte(wire.SaidOK)
	case wire.AskAbort:
		if r.checkAbort(); r.initFD >= 0 {
			return []byte(wire.SaidBegun)
		}
		return []byte(wire.SaidOK)
	}
	return []byte("unknown request")
}

func (r *run) status() wire.Status {
	s := wire.Status{State: wire.StateRunning, ShimPID: os.Getpid(), LeaderPID: r.leader, Log: r.log.Snapshot()}
	if r.leader != 0 {
		s.Started = r.started
	}
	if r.guest != nil {
		s.LeaderPID, s.PID = 0, r.guest.pid // only init knows the host's
	}
	s.Stopping = r.out.cause
	if r.input != nil {
		s.InputBytes = r.input.total
	}
	s.Awaiting = r.door.open()
	return s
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

// Package portforward connects the daemon to the loopback interface of an execution or an instance.
package portforward

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/sandbox/supervisor"
)

// Max limits the connections to one sandbox.
const Max = 64

// Forward is a connection to a port of an execution's sandbox. What is at its
// other end may say and do anything.
type Forward struct {
	*net.TCPConn
	// Ended is closed when the execution has ended.
	Ended <-chan struct{}
	// Closing is closed when the runner shuts down.
	Closing <-chan struct{}
	release func()
	handle  *supervisor.Handle
}

// Interrupted reports whether the supervisor is stopping the command, or has
// stopped it. The kernel closes a killed server's sockets in order, so EOF then
// does not mean that the response is complete.
func (f *Forward) Interrupted(ctx context.Context) bool {
	s, err := f.handle.Status(ctx)
	if err != nil || s.ShimPID != 0 {
		return s.Stopping != ""
	}
	exit, err := f.handle.Wait(ctx)
	return err != nil || exit.Kind != supervisor.KindExited
}

// Close breaks the connection off, whatever is on its way, so that its server
// does not take a part for the whole; so does the end of this process. It may be
// called again.
func (f *Forward) Close() error {
	f.release()
	return f.TCPConn.Close()
}

// Finish closes a connection of which both directions have ended in order.
func (f *Forward) Finish() error {
	_ = f.SetLinger(-1) // fails when it was closed before
	return f.Close()
}

// Dial connects to a port. daemon ends with the daemon, open counts the sandbox's connections, and ended is closed at its end.
func Dial(ctx, daemon context.Context, h *supervisor.Handle, port uint16, open *atomic.Int32, ended <-chan struct{}) (*Forward, error) {
	if open.Add(1) > Max {
		open.Add(-1)
		return nil, tooManyForwards()
	}
	release := sync.OnceFunc(func() { open.Add(-1) })
	conn, err := dial(ctx, daemon, h, port)
	if err != nil {
		release()
		return nil, err
	}
	return &Forward{TCPConn: conn, Ended: ended, Closing: daemon.Done(), release: release, handle: h}, nil
}

func tooManyForwards() error {
	return problem.Limit("executionId", strconv.Itoa(Max)+" connections to one execution", "close some of them first").Retry()
}

func dial(ctx, daemon context.Context, h *supervisor.Handle, port uint16) (*net.TCPConn, error) {
	ctx, done := live.WhileOpen(ctx, daemon)
	defer done()
	f, err := h.Connect(ctx, port)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return nil, cause
		}
		return nil, connectProblem(err, port)
	}
	defer f.Close()
	conn, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		_ = conn.Close()
		return nil, errors.New("the sandbox's connection is not TCP")
	}
	if err := tcp.SetLinger(0); err != nil { // see Forward.Close
		_ = tcp.Close()
		return nil, err
	}
	return tcp, nil
}

func connectProblem(err error, port uint16) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, supervisor.ErrBusy):
		return tooManyForwards()
	case errors.Is(err, supervisor.ErrNotRunning):
		return live.NotRunning()
	case errors.Is(err, supervisor.ErrGatewayPort):
		return problem.Invalid("port", "forward a port on which the command listens", "%d is the sandbox's proxy, which only its command can use", port)
	case errors.Is(err, syscall.EAFNOSUPPORT):
		p := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or the policy host-network if the operator has set network.without_namespaces to host",
			"the sandbox has no sockets, because %s", netfallback.Cause)
		p.Field = "port"
		return p
	case errors.As(err, &errno):
		text := "nothing listens on port %d of the sandbox"
		if errno == syscall.ETIMEDOUT {
			text = "what listens on port %d of the sandbox does not accept connections"
		}
		p := problem.New(connect.CodeUnavailable, problem.PortClosed, "let the command listen on 127.0.0.1 at this port, then try again", text, port).Because(err)
		p.Field = "port"
		return p.Retry()
	}
	return err
}

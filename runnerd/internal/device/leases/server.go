package leases

import (
	"context"
	"net"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/dirsocket"
	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/linux/outage"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Commands are the executions of one instance's leases. Their errors are shown to the caller.
type Commands interface {
	// Find returns the execution that the request has started, or "".
	Find(context.Context, lease.Request) (string, error)
	// Held returns the devices of those that have not ended, and the most that they may have.
	Held() (held, granted uint32)
	Submit(context.Context, lease.Request) (string, error)
	// Await returns the record when it is final, or after the limit.
	Await(ctx context.Context, id string, limit time.Duration) (*skerryv1.Execution, error)
	Kill(ctx context.Context, id, reason string)
	Variables(id string) (lease.Variables, error)
}

// Server has a socket for each running instance that may lease.
type Server struct {
	// find is set before started is closed.
	find    func(instance string) (Commands, error)
	started chan struct{}
	tasks   sync.WaitGroup

	mu    sync.Mutex
	stops map[string]context.CancelFunc
	// attends has the function that connects each instance's supervisor.
	attends map[string]func(Supervisor)
	closed  bool
}

// New returns a Server whose callers wait for Start. The caller closes it.
func New() *Server {
	return &Server{started: make(chan struct{}), stops: map[string]context.CancelFunc{}, attends: map[string]func(Supervisor){}}
}

// Start must follow the recovery of executions.
func (s *Server) Start(find func(instance string) (Commands, error)) {
	s.find = find
	close(s.started)
}

// Open serves an instance's socket in dir until Release. Its connections are charged to family.
func (s *Server) Open(instance, family, dir string) error {
	s.Release(instance)
	if err := makeFiles(dir); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(decodelimit.WithCaller(context.Background(), family))
	listener := listen(ctx, dir)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		stop()
		return nil
	}
	s.stops[instance] = stop
	s.attends[instance] = func(supervisor Supervisor) { attend(ctx, supervisor, listener) }
	s.tasks.Go(func() { s.serve(ctx, instance, dir, listener) })
	return nil
}

// Supervisor is that of an instance.
type Supervisor interface {
	Attend(context.Context, outage.Kind) (*outage.Presence, []outage.Request, error)
}

// Attend lets the supervisor of an open instance hold its callers while the daemon is down.
func (s *Server) Attend(instance string, supervisor Supervisor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if attend := s.attends[instance]; attend != nil && !s.closed {
		s.tasks.Go(func() { attend(supervisor) })
	}
}

// attend gets no requests, because the callers repeat theirs.
func attend(ctx context.Context, supervisor Supervisor, listener *net.UnixListener) {
	presence, _, _ := supervisor.Attend(ctx, outage.Lease) // the callers then wait by themselves
	if presence == nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = presence.Close() })
	if listener != nil {
		_ = presence.Share(outage.Lease, listener) // the instance may have ended
	}
}

// listen returns nil if it fails, as on a full disk. The listener ends with ctx.
func listen(ctx context.Context, dir string) *net.UnixListener {
	listener, err := dirsocket.Listen("unixpacket", dir, lease.SocketFile)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = listener.Close() })
	}
	return listener
}

func (s *Server) serve(ctx context.Context, instance, dir string, listener *net.UnixListener) {
	for ; listener == nil; listener = listen(ctx, dir) {
		if !pause.For(ctx, time.Second) {
			return
		}
	}
	select {
	case <-ctx.Done():
	case <-s.started:
		if commands, err := s.find(instance); err == nil { // or it is being deleted
			newChannel(commands).accept(ctx, listener)
		}
	}
}

// Release does nothing for an id without a socket.
func (s *Server) Release(instance string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if stop := s.stops[instance]; stop != nil {
		stop()
		delete(s.stops, instance)
		delete(s.attends, instance)
	}
}

// Close leaves the leases to the next daemon.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	for _, stop := range s.stops {
		stop()
	}
	s.mu.Unlock()
	s.tasks.Wait()
}

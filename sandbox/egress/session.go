package egress

import (
	"bufio"
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/telemetry/panics"
)

const (
	// headTimeout bounds the time for a request's head, and for the first bytes
	// in a tunnel.
	headTimeout = 15 * time.Second
	// answerTimeout bounds the time for writing a refusal.
	answerTimeout = 5 * time.Second
	// acceptRate and acceptBurst hold a flood of connections back.
	acceptRate  = 200
	acceptBurst = 400
	// auditRate and auditBurst bound the audit records of one execution, those of
	// allowed requests and the others each by themselves; what is left out is counted.
	auditRate  = 20
	auditBurst = 400
)

// session is one execution's side of the gateway.
type session struct {
	g         *Gateway
	execution string
	// family is charged for its connections. It is the execution until Serve names another.
	family   atomic.Pointer[string]
	policy   atomic.Pointer[Policy]
	ca       atomic.Pointer[x509.Certificate] // nil: the sandbox trusts none
	dir      string
	listener *net.UnixListener
	names    *nameTable
	pace     *rate.Limiter   // of connections and lookups
	ctx      context.Context //nolint:containedctx // the execution's lifetime
	cancel   context.CancelFunc

	conns      atomic.Int64
	up, down   atomic.Int64
	audits     [2]*rate.Limiter // of what was allowed, of all else: neither can hide the other
	suppressed atomic.Int64
	handlers   sync.WaitGroup

	presence   presence
	activities outage.Connections
	// linking orders the changes of router, which may be nil.
	linking sync.Mutex
	router  *router

	mu          sync.Mutex
	connections map[*connection]bool
	// counted is when the byte counts last started from zero.
	counted time.Time
}

func newSession(g *Gateway, execution string, p *Policy, dir string, l *net.UnixListener) *session {
	s := &session{g: g, execution: execution, dir: dir, listener: l, names: loadNames(dir), pace: rate.NewLimiter(acceptRate, acceptBurst), counted: time.Now()}
	s.activities.Changed = s.reportConnections
	s.presence.use = outage.NoConnection
	s.family.Store(&execution)
	s.policy.Store(p)
	s.loadCA()
	for i := range s.audits {
		s.audits[i] = rate.NewLimiter(auditRate, auditBurst)
	}
	s.ctx, s.cancel = context.WithCancel(g.ctx)
	return s
}

func (s *session) close() {
	s.presence.end() // first, because a program may exit as soon as its connection breaks
	s.cancel()
	s.names.close()
	_ = s.listener.Close()
}

// entrance is a way into the gateway: the proxy's socket, or a listener of the router.
type entrance struct {
	// direct says that the client takes the gateway for the server.
	direct bool
	serve  func(*exchange, bufferedConn)
}

// serve returns when the session is closed and its connections have ended.
func (s *session) serve() {
	s.accept(s.listener, entrance{serve: (*exchange).serveProxy})
	s.handlers.Wait() // the last of them may have no room for its record
	s.flushSuppressed()
}

// accept returns when the session is closed.
func (s *session) accept(l net.Listener, e entrance) {
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) || s.ctx.Err() != nil {
			if err == nil {
				_ = conn.Close() // accepted while the end came
			}
			return
		}
		if err != nil { // out of descriptors: later there may be some
			s.g.log.Warn("egress accept", "execution", s.execution, "err", err)
			_ = s.pace.WaitN(s.ctx, acceptRate/10)
			continue
		}
		s.take(conn, e)
		_ = s.pace.Wait(s.ctx) // its error is the end, seen above
	}
}

func (s *session) take(conn net.Conn, e entrance) {
	x := s.newExchange()
	x.mute = e.direct
	if r := s.admit(x); r != nil {
		x.turnAway(conn, r)
		return
	}
	x.activity = s.activities.Open()
	s.handlers.Go(func() { s.handle(x, conn, e) })
}

func (s *session) newExchange() *exchange {
	return &exchange{s: s, policy: s.policy.Load(), began: time.Now()}
}

// admit counts a connection in, unless there are too many.
func (s *session) admit(x *exchange) *refusal {
	if n := s.conns.Add(1); n > int64(s.policy.Load().MaxConnections) {
		s.leave(x)
		return &refusal{http.StatusTooManyRequests, limited, reasonConns, "this execution has as many connections as the policy allows at once (max_connections)"}
	}
	var err error
	if x.reserved, err = s.g.conns.Reserve(s.ctx, *s.family.Load(), 1); err != nil {
		s.leave(x)
		return &refusal{http.StatusServiceUnavailable, limited, reasonGateway, "the runner's gateway has no more connections for this agent's family (network.max_connections)"}
	}
	return nil
}

func (s *session) leave(x *exchange) {
	s.conns.Add(-1)
	x.reserved.Release()
}

// turnAway answers without having read anything.
func (x *exchange) turnAway(conn net.Conn, r *refusal) {
	defer func() { _ = conn.Close() }()
	x.refuse(conn, r)
	x.audit()
}

// handle serves one connection to its end.
func (s *session) handle(x *exchange, conn net.Conn, e entrance) {
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(s.ctx, func() { _ = conn.Close() })()
	if e.direct { // init does this for the proxy
		defer linger(conn)
	}
	defer x.activity.Close()
	defer s.leave(x)
	defer s.recoverPanic()
	e.serve(x, bufferedConn{conn, bufio.NewReaderSize(conn, 4096)})
}

// recoverPanic is deferred, so that one client cannot end the daemon.
func (s *session) recoverPanic() {
	if p := recover(); p != nil {
		panics.Report(s.g.log, "egress gateway", p, "execution", s.execution)
	}
}

// serveProxy reads a request to the proxy, and serves it.
func (x *exchange) serveProxy(client bufferedConn) {
	_ = client.SetReadDeadline(x.began.Add(headTimeout))
	q, err := readRequest(client.r)
	if errors.Is(err, io.EOF) || gone(err) || x.s.ctx.Err() != nil {
		return // it never asked for anything, or is there no longer
	}
	_ = client.SetReadDeadline(time.Time{})
	defer x.audit()
	if err != nil {
		x.refuse(client, refusalOf(err))
		return
	}
	x.serve(client, q)
}

// gone says that the connection itself failed.
func gone(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && !op.Timeout()
}

// overBytes is a refusal once a byte limit is passed.
func (s *session) overBytes() *refusal {
	p := s.policy.Load()
	r := s.passedLimit(p)
	if r == nil || p.BytePeriod == 0 {
		return r
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.counted) >= p.BytePeriod {
		s.counted = time.Now()
		s.down.Store(0)
		s.up.Store(0)
	}
	if r = s.passedLimit(p); r != nil {
		r.why += " until " + s.counted.Add(p.BytePeriod).UTC().Format(time.RFC3339)
	}
	return r
}

func (s *session) passedLimit(p *Policy) *refusal {
	switch {
	case p.MaxBytesDown > 0 && s.down.Load() > p.MaxBytesDown:
		return &refusal{http.StatusTooManyRequests, limited, reasonBytes, "this execution has received as much as the policy allows (max_bytes_down)"}
	case p.MaxBytesUp > 0 && s.up.Load() > p.MaxBytesUp:
		return &refusal{http.StatusTooManyRequests, limited, reasonBytes, "this execution has sent as much as the policy allows (max_bytes_up)"}
	}
	return nil
}

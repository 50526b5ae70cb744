package egress

import (
	"cmp"
	"context"
	"net"
	"os"
	"slices"
	"sync"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
)

// Supervisor is that of a sandbox.
type Supervisor interface {
	Attend(context.Context, outage.Kind) (*outage.Presence, []outage.Request, error)
	RouterSockets(context.Context) ([]*os.File, error)
}

// Serve lets the supervisor of an open execution stand in for the gateway after its Close, and serves the requests
// that have waited since an earlier one. Unless peers is nil, it includes ServeRouter. It works in the
// background, and can be repeated for a new router. If supervisor has a method Family that returns a name,
// the executions with that name share one part of Config.MaxConnections.
func (g *Gateway) Serve(execution string, supervisor Supervisor, peers func() []sandboxnet.Peer) {
	if of, ok := supervisor.(interface{ Family() string }); ok && of.Family() != "" {
		g.setFamily(execution, of.Family()) // not in the background, where a connection could come first
	}
	g.inSession(execution, func(s *session) {
		s.linking.Lock()
		defer s.linking.Unlock()
		waiting := s.attend(supervisor)
		if peers != nil {
			s.openRouter(supervisor.RouterSockets, peers)
		}
		for _, q := range waiting {
			s.resume(q)
		}
	})
}

func (g *Gateway) setFamily(execution, family string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.sessions[execution]; s != nil {
		s.family.Store(&family)
	}
}

// presence keeps the supervisor informed. A failed message means that it has ended.
type presence struct {
	mu sync.Mutex
	// to is nil until the gateway attends.
	to  *outage.Presence
	use outage.Use
}

func (p *presence) attends() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.to != nil
}

func (p *presence) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.to != nil {
		_ = p.to.Close()
	}
}

func (s *session) attend(supervisor Supervisor) []outage.Request {
	if s.presence.attends() {
		return nil
	}
	p, waiting, err := supervisor.Attend(s.ctx, outage.Proxy)
	if err != nil && s.ctx.Err() == nil {
		s.g.log.Error("the sandbox's requests will not be marked while the daemon is down", "execution", s.execution, "err", err)
	}
	if p == nil {
		return nil
	}
	_ = p.Share(outage.Proxy, s.listener)
	s.presence.mu.Lock()
	s.presence.to = p
	s.presence.mu.Unlock()
	s.reportPolicy()
	s.reportConnections()
	context.AfterFunc(s.ctx, func() { _ = p.Close() })
	return waiting
}

func (s *session) reportPolicy() {
	s.presence.mu.Lock()
	defer s.presence.mu.Unlock()
	if s.presence.to != nil {
		_ = s.presence.to.Allow(s.policy.Load().hostPatterns())
	}
}

// reportConnections leaves out those that the gateway's own Close has ended.
func (s *session) reportConnections() {
	p := &s.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	use := s.activities.Use()
	if p.to != nil && use != p.use && s.ctx.Err() == nil && p.to.SetUse(use) == nil {
		p.use = use
	}
}

func (p *Policy) hostPatterns() (patterns []string) {
	if p.AnyName {
		patterns = append(patterns, anyHost)
	}
	for _, r := range p.Allow {
		pattern := cmp.Or(r.host, r.addr.String())
		if r.suffix {
			pattern = "*." + pattern
		}
		patterns = append(patterns, pattern)
	}
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// resume serves a request that the supervisor has held. It needs linking.
func (s *session) resume(q outage.Request) {
	r := s.router
	if q.Kind == outage.Lookup {
		if r != nil {
			s.handlers.Go(func() { r.reply(q.Query, net.UDPAddrFromAddrPort(q.Client)) })
		}
		return
	}
	defer q.Conn.Close()
	conn, err := net.FileConn(q.Conn)
	switch {
	case err != nil:
		s.g.log.Warn("egress connection not resumed", "execution", s.execution, "err", err)
	case q.Kind == outage.Proxy:
		s.take(conn, entrance{serve: (*exchange).serveProxy})
	case r != nil:
		s.take(conn, r.entrance())
	default:
		_ = conn.Close()
	}
}

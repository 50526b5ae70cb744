package egress

import (
	"net"
	"net/netip"
)

// Update replaces the policy of a running sandbox, and closes the connections that the new
// one does not allow. Byte counts continue. It does nothing for a sandbox without a socket.
func (g *Gateway) Update(id string, p *Policy) {
	g.mu.Lock()
	s := g.sessions[id]
	g.mu.Unlock()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p = p.withDefaults()
	s.policy.Store(p)
	s.reportPolicy()
	for c := range s.connections {
		if c.refusal(p) != nil {
			c.revoke()
		}
	}
}

// connection is an exchange that has reached its server.
type connection struct {
	x              *exchange
	target         target
	client, server net.Conn
}

// refusal checks a connection against a later policy than the one that allowed it.
func (c *connection) refusal(p *Policy) *refusal {
	if r := judge(p, c.target); r != nil {
		return r
	}
	before := c.x.policy
	to, _ := netip.ParseAddrPort(c.x.address)
	addr := to.Addr().Unmap()
	if before.lists(addr, to.Port()) && !p.lists(addr, to.Port()) || before.onSite(c.target) && !p.onSite(c.target) {
		return deny(reasonSpecial, "the name resolves to %s, which the policy does not list", addr)
	}
	return nil
}

func (c *connection) revoke() {
	c.x.revoked.Store(true)
	_ = c.server.Close()
	_ = c.client.Close()
}

// track lets Update close c. It refuses c if the policy has changed during the dial.
func (s *session) track(c *connection) *refusal {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := c.refusal(s.policy.Load()); r != nil {
		return r
	}
	if s.connections == nil {
		s.connections = map[*connection]bool{}
	}
	s.connections[c] = true
	return nil
}

func (s *session) untrack(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.connections, c)
}

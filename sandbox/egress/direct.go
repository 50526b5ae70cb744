package egress

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"skerry.internal/internal/linux/sandboxnet"
)

// Link returns the ports and addresses that a sandbox's router must catch. They include those
// that a later filter could allow.
func (p *Policy) Link() (link sandboxnet.Link) {
	whole := cmp.Or(p.Narrows, p)
	if whole.AnyName {
		link.Ports = []uint16{portHTTP, portHTTPS}
	}
	for _, r := range whole.Allow {
		if r.port == 0 {
			link.Ports = append(link.Ports, portHTTP, portHTTPS)
		} else {
			link.Ports = append(link.Ports, r.port)
		}
		if r.host == "" {
			link.Listed = append(link.Listed, netip.AddrPortFrom(r.addr, r.port))
		}
	}
	slices.Sort(link.Ports)
	link.Ports = slices.Compact(link.Ports)
	return link
}

// ServeRouter serves the DNS queries and direct connections of an open execution, until its Release.
// It calls sockets in the background, and closes them. peers returns the members of its group.
func (g *Gateway) ServeRouter(execution string, sockets func(context.Context) ([]*os.File, error), peers func() []sandboxnet.Peer) {
	g.inSession(execution, func(s *session) {
		s.linking.Lock()
		defer s.linking.Unlock()
		s.openRouter(sockets, peers)
	})
}

// inSession runs work in the background, unless the execution has no session.
func (g *Gateway) inSession(execution string, work func(*session)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if s := g.sessions[execution]; s != nil {
		s.handlers.Go(func() { work(s) })
	}
}

// openRouter replaces an earlier router, and ends its connections. It needs linking.
func (s *session) openRouter(sockets func(context.Context) ([]*os.File, error), peers func() []sandboxnet.Peer) {
	if s.router != nil {
		s.router.stop()
		s.router = nil
	}
	files, err := sockets(s.ctx)
	if len(files) > 0 {
		r := &router{s: s, peers: peers}
		r.ctx, r.stop = context.WithCancel(s.ctx)
		if err = r.start(files); err == nil {
			s.router = r
		}
	}
	if err != nil && s.ctx.Err() == nil {
		s.g.log.Error("sandbox has only the proxy", "execution", s.execution, "err", err)
	}
}

// router is the gateway's side of a sandbox's router.
type router struct {
	s     *session
	peers func() []sandboxnet.Peer
	dns   net.PacketConn
	ctx   context.Context //nolint:containedctx // the lifetime of its link
	stop  context.CancelFunc
}

// start takes the sockets of a sandboxnet.Router.
func (r *router) start(files []*os.File) error {
	s := r.s
	keep := func(socket io.Closer) { context.AfterFunc(r.ctx, func() { _ = socket.Close() }) }
	for _, f := range files {
		keep(f)
	}
	if len(files) < sandboxnet.FirstListener {
		return errors.New("its supervisor sent too few sockets")
	}
	for _, f := range files[sandboxnet.FirstListener:] {
		l, err := net.FileListener(f)
		if err != nil {
			return err
		}
		keep(l)
		f.Close()
		s.handlers.Go(func() { s.accept(l, r.entrance()) })
	}
	dns, err := net.FilePacketConn(files[sandboxnet.DNSSocket])
	if err != nil {
		return err
	}
	keep(dns)
	files[sandboxnet.DNSSocket].Close()
	r.dns = dns
	s.handlers.Go(r.serveDNS)
	files[sandboxnet.UnusedSocket].Close()
	return nil
}

func (r *router) entrance() entrance {
	return entrance{direct: true, serve: func(x *exchange, client bufferedConn) {
		defer context.AfterFunc(r.ctx, func() { _ = client.Close() })()
		x.serveDirect(client, r.target(addressOf(client.LocalAddr())))
	}}
}

func addressOf(a net.Addr) netip.AddrPort {
	address, _ := netip.ParseAddrPort(a.String()) // the zero value is denied
	return address
}

// target returns what a destination stands for.
func (r *router) target(to netip.AddrPort) target {
	if name := r.s.names.name(to.Addr()); name != "" {
		return target{host: name, port: to.Port()}
	}
	return target{addr: to.Addr(), port: to.Port()}
}

// linger lets a TCP client read the response, which a Close with unread data would discard.
func linger(client net.Conn) {
	_ = closeWrite(client)
	_ = client.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.Copy(io.Discard, client)
}

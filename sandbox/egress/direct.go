package egress

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/time/rate"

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
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sessions[execution]
	if s == nil {
		return
	}
	s.handlers.Go(func() {
		files, err := sockets(s.ctx)
		if len(files) > 0 {
			err = (&router{s: s, peers: peers}).start(files)
		}
		if err != nil && s.ctx.Err() == nil {
			g.log.Error("sandbox has only the proxy", "execution", execution, "err", err)
		}
	})
}

// router is the gateway's side of a sandbox's router.
type router struct {
	s     *session
	peers func() []sandboxnet.Peer
	// ports have listeners.
	ports []uint16
}

// start takes the sockets of a sandboxnet.Router.
func (r *router) start(files []*os.File) error {
	s := r.s
	keep := func(socket io.Closer) { context.AfterFunc(s.ctx, func() { _ = socket.Close() }) }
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
		r.ports = append(r.ports, addressOf(l.Addr()).Port())
		s.handlers.Go(func() { s.accept(l, r.entrance()) })
	}
	dns, err := net.FilePacketConn(files[sandboxnet.DNSSocket])
	if err != nil {
		return err
	}
	keep(dns)
	files[sandboxnet.DNSSocket].Close()
	s.handlers.Go(func() { r.serveDNS(dns) })
	s.handlers.Go(func() { r.recordRefused(files[sandboxnet.SYNSocket]) })
	return nil
}

func (r *router) entrance() entrance {
	return entrance{direct: true, serve: func(x *exchange, client bufferedConn) {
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

// recordRefused logs and counts the connections that the kernel refuses, because no rule has their port.
func (r *router) recordRefused(packets io.Reader) {
	pace := rate.NewLimiter(acceptRate, acceptBurst)
	for packet := make([]byte, 64); pace.Wait(r.s.ctx) == nil; {
		n, _ := packets.Read(packet)
		to, ok := destination(packet[:n])
		if !ok || slices.Contains(r.ports, to.Port()) {
			continue
		}
		t := r.target(to)
		x := r.s.newExchange()
		x.method, x.target = methodTCP, t.String()
		x.ended(cmp.Or(judge(x.policy, t), deny(reasonNewPort, "the policy did not have this port when the sandbox started")))
		x.audit()
	}
}

// destination reads the start of a TCP packet with its IPv4 header.
func destination(packet []byte) (netip.AddrPort, bool) {
	const addressOffset, minHeader = 16, 20
	if len(packet) < minHeader {
		return netip.AddrPort{}, false
	}
	header := int(packet[0]&0xf) * 4
	if len(packet) < header+4 {
		return netip.AddrPort{}, false
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(packet[addressOffset:])), binary.BigEndian.Uint16(packet[header+2:])), true
}

// linger lets a TCP client read the response, which a Close with unread data would discard.
func linger(client net.Conn) {
	_ = closeWrite(client)
	_ = client.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.Copy(io.Discard, client)
}

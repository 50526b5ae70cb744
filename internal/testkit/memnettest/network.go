// Package memnettest is a network in memory for tests under testing/synctest, where a goroutine
// that waits for a real socket stops the clock.
//
// Unlike net.Pipe, a connection has a buffer. A write that waits for its reader would hold the
// mutexes of TLS and HTTP/2, and a goroutine that waits for a mutex stops the clock too.
package memnettest

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// backlog is how many connections a listener has not accepted before it refuses more.
const backlog = 4096

// Network connects listeners and dialers. The zero value is ready. Several bubbles may share one,
// if each dials only its own listeners.
type Network struct {
	mu        sync.Mutex
	listeners map[netip.AddrPort]*listener
	lastPort  uint16
}

// FreeAddress returns a loopback address that the network has not given out before.
func (n *Network) FreeAddress() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort++
	return netip.AddrPortFrom(loopback, n.lastPort).String()
}

var loopback = netip.MustParseAddr("127.0.0.1")

// Listen takes an IP address and a port. Port 0 chooses a free one.
func (n *Network) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	if at.Port() == 0 {
		return n.Listen(n.FreeAddress())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners[at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: syscall.EADDRINUSE}
	}
	if n.listeners == nil {
		n.listeners = map[netip.AddrPort]*listener{}
	}
	l := &listener{network: n, at: at, pending: make(chan net.Conn, backlog)}
	n.listeners[at] = l
	return l, nil
}

// Dial has the type of net.Dialer.DialContext. It resolves no names.
func (n *Network) Dial(ctx context.Context, _, address string) (net.Conn, error) {
	at, err := netip.ParseAddrPort(address)
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l, remote := n.listeners[at], net.TCPAddrFromAddrPort(at)
	if l == nil || len(l.pending) == backlog {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: remote, Err: syscall.ECONNREFUSED}
	}
	local := net.TCPAddrFromAddrPort(netip.AddrPortFrom(loopback, 0))
	up, down := newPipe(), newPipe()
	l.pending <- &conn{in: up, out: down, local: remote, remote: local}
	return &conn{in: down, out: up, local: local, remote: remote}, nil
}

type listener struct {
	network *Network
	at      netip.AddrPort
	pending chan net.Conn
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	c, open := <-l.pending
	if !open {
		return nil, net.ErrClosed
	}
	return c, nil
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.network.listeners[l.at] != l {
		return net.ErrClosed
	}
	delete(l.network.listeners, l.at)
	close(l.pending)
	for c := range l.pending {
		_ = c.Close()
	}
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

package hostports

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"skerry.internal/internal/base/gate"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
)

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// run has the listeners and connections of one run of an instance.
type run struct {
	Run
	h      *Hub
	x      *instance
	ctx    context.Context //nolint:containedctx // it outlasts the sandbox by afterRun
	cancel context.CancelFunc
	// failures admits the calls of Run.Fail until the sandbox has ended.
	failures gate.Gate

	// instance.busy guards these. named says that sandboxnet.HostName resolves.
	listeners       map[netip.AddrPort]*listener
	attended, named bool
	knocks          *knocks

	activities outage.Connections

	mu sync.Mutex
	// presence may be nil. use is what it has been told.
	presence *outage.Presence
	use      outage.Use
	open     int
	waiting  map[*waiter]bool
	// refused is done when the client has been told of the limit.
	refused sync.Once
}

// listener ends its connections when it is closed.
type listener struct {
	socket net.Listener
	ctx    context.Context //nolint:containedctx // a lifetime
	cancel context.CancelFunc
	// reserved may be nil.
	reserved *decodelimit.Reservation
}

func newRun(h *Hub, x *instance, of Run) *run {
	r := &run{Run: of, h: h, x: x, listeners: map[netip.AddrPort]*listener{}, waiting: map[*waiter]bool{}}
	r.activities.Changed = r.reportUse
	r.ctx, r.cancel = context.WithCancel(h.ctx)
	return r
}

// listenFor returns an error if a port has no listener at all.
func (r *run) listenFor(claims map[uint16]claim) (failure error) {
	held, err := r.attend()
	if err != nil {
		return err
	}
	defer r.adopt(held)
	for at, l := range r.listeners {
		if c, wanted := claims[at.Port()]; !wanted || at.Addr() == loopback && !c.loopback {
			l.cancel()
			_ = l.socket.Close()
			l.reserved.Release()
			delete(r.listeners, at)
			failure = cmp.Or(failure, r.Supervisor.Close(r.ctx, at))
		}
	}
	for port, c := range claims {
		err := r.listen(netip.AddrPortFrom(sandboxnet.HostAddress, port))
		if err == nil && r.knocks == nil {
			r.named = r.Supervisor.AddName(r.ctx) == nil
			r.knocks = watchKnocks(r)
		}
		if c.loopback && r.listen(netip.AddrPortFrom(loopback, port)) == nil {
			continue
		}
		failure = cmp.Or(failure, err)
	}
	r.knocks.setOpen(slices.Collect(maps.Keys(claims)))
	return failure
}

// attend returns the connections that the supervisor has held.
func (r *run) attend() ([]outage.Request, error) {
	if r.attended {
		return nil, nil
	}
	presence, held, err := r.Supervisor.Attend(r.ctx)
	r.attended = err == nil
	if presence != nil {
		context.AfterFunc(r.ctx, func() { _ = presence.Close() })
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.presence = presence
	return held, err
}

func (r *run) adopt(held []outage.Request) {
	for _, q := range held {
		conn, err := net.FileConn(q.Conn)
		_ = q.Conn.Close()
		if err != nil {
			r.cutOff(time.Now(), "a connection to a host port was lost when the runner's daemon restarted")
			continue
		}
		at, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // no listener has the zero value
		if at.Addr() == sandboxnet.Resolver {                   // the gateway has the same listeners
			at = netip.AddrPortFrom(sandboxnet.HostAddress, at.Port())
		}
		if l := r.listeners[at]; l != nil {
			r.admit(l.ctx, conn.(*net.TCPConn), at.Port())
		} else {
			_ = conn.Close()
		}
	}
}

func (r *run) listen(at netip.AddrPort) (err error) {
	if r.listeners[at] != nil {
		return nil
	}
	l := &listener{}
	if l.reserved, err = r.reserve(r.h.listeners, len(r.listeners)+1); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			l.reserved.Release()
		}
	}()
	file, err := r.Supervisor.Listen(r.ctx, at)
	if err != nil {
		return err
	}
	defer file.Close()
	if l.socket, err = net.FileListener(file); err != nil {
		return err
	}
	l.ctx, l.cancel = context.WithCancel(r.ctx)
	context.AfterFunc(l.ctx, func() {
		_ = l.socket.Close()
		l.reserved.Release()
	})
	r.listeners[at] = l
	go r.accept(l, at.Port())
	return nil
}

func (r *run) accept(l *listener, port uint16) {
	for {
		conn, err := l.socket.Accept()
		if err == nil {
			r.admit(l.ctx, conn.(*net.TCPConn), port)
		} else if !pause.For(l.ctx, checkEvery) { // the daemon may be out of descriptors
			return
		}
	}
}

// addresses accepts a nil run.
func (r *run) addresses(ports []uint32) (all []string) {
	if r == nil {
		return nil
	}
	host := sandboxnet.HostAddress.String()
	if r.named {
		host = sandboxnet.HostName
	}
	for _, port := range ports {
		if r.listeners[netip.AddrPortFrom(sandboxnet.HostAddress, uint16(port))] != nil {
			all = append(all, fmt.Sprintf("%s:%d", host, port))
		}
		if at := netip.AddrPortFrom(loopback, uint16(port)); r.listeners[at] != nil {
			all = append(all, at.String())
		}
	}
	return all
}

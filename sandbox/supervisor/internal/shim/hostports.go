package shim

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// hostPorts holds an instance's listeners for its client's ports, so that they outlive the daemon.
type hostPorts struct {
	link      *sandboxnet.HostLink
	listeners map[netip.AddrPort]int
	watch     outage.Watch
}

// serve takes over conn. request is the text after wire.AskHostPorts.
func (h *hostPorts) serve(n *network, conn int, request string) {
	if request == wire.HostAttend {
		h.watch.Attend(conn, h.describe(n))
		return
	}
	defer unix.Close(conn)
	var reply wire.HostPortsReply
	files, err := h.apply(n, request)
	if err != nil {
		reply.Error = err.Error()
	}
	reply.Listeners = slices.Collect(maps.Keys(h.listeners))
	_ = wire.Send(conn, encode(reply), files...) // the daemon asks again
}

func (h *hostPorts) describe(n *network) outage.Sandbox {
	return outage.Sandbox{Log: &n.log, HostPorts: slices.Collect(maps.Values(h.listeners))}
}

// apply returns the socket to send, if there is one.
func (h *hostPorts) apply(n *network, request string) ([]int, error) {
	verb, text, _ := strings.Cut(request, " ")
	at, _ := netip.ParseAddrPort(text) // listen checks it
	fd, open := h.listeners[at]
	switch {
	case verb == wire.HostKnocks && h.link != nil && h.link.Knocks >= 0:
		return []int{h.link.Knocks}, nil
	case verb == wire.HostClose && open:
		delete(h.listeners, at)
		h.watch.Change(h.describe(n))
		return nil, unix.Close(fd)
	case verb != wire.HostListen:
		return nil, nil
	case open:
		return []int{fd}, nil
	}
	fd, err := h.listen(n.inside, at)
	if err != nil {
		return nil, err
	}
	if h.listeners == nil {
		h.listeners = map[netip.AddrPort]int{}
	}
	h.listeners[at] = fd
	h.watch.Change(h.describe(n))
	return []int{fd}, nil
}

func (h *hostPorts) listen(inside *sandboxnet.Netlink, at netip.AddrPort) (fd int, err error) {
	switch {
	case inside == nil:
		return -1, errors.New("the sandbox has no network namespace of its own")
	case !at.Addr().Is4():
		return -1, errors.New(wire.RefusedMalformed)
	case at.Addr() != sandboxnet.HostAddress:
		return inside.Listen(at)
	case h.link == nil:
		if h.link, err = sandboxnet.OpenHostLink(*inside, time.Now().Add(wire.SetupLimit)); err != nil {
			return -1, err
		}
	}
	return h.link.Listen(at.Port())
}

package sandboxnet

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Positions in Router.Sockets.
const (
	// DNSSocket is a UDP socket at the Resolver's address.
	DNSSocket = iota
	// UnusedSocket keeps the positions that daemons and supervisors of other releases expect. It receives nothing.
	UnusedSocket
	// FirstListener is followed by the other listeners, one for each port.
	FirstListener
)

// DNSPort is the Resolver's port.
const DNSPort = 53

const (
	// insideIndex is that of eth0. It is above those of the tunnel devices that modules add to every namespace.
	insideIndex = 32
	// mtu is below IPv6's minimum, which turns IPv6 off. TCP passes whole 64 KiB segments anyway.
	mtu     = 1272
	backlog = 256
)

// Router is one sandbox's part of a router. Its descriptors stay open until Close, or until the process ends.
type Router struct {
	// Namespace lets other members join.
	Namespace int
	// Sockets are ready after Connect.
	Sockets []int

	link    Link
	netlink Netlink
	// name and index are those of the router's end of the link.
	name  string
	index int
}

// OpenRouter joins the router in a namespace, or creates one if that is nil.
func OpenRouter(namespace *os.File, link Link) (*Router, error) {
	kinds := []socketKind{{unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE}, {unix.AF_INET, unix.SOCK_DGRAM}, {unix.AF_INET, unix.SOCK_DGRAM}}
	for range link.Ports {
		kinds = append(kinds, socketKind{unix.AF_INET, unix.SOCK_STREAM})
	}
	fds, err := enterNamespace(namespace, kinds)
	if err != nil {
		return nil, err
	}
	// A new index keeps the sockets apart from those of the member's previous run or link.
	const maxPID, generations = 1 << 22, 500
	index := insideIndex + os.Getpid() + link.Generation%generations*maxPID
	r := &Router{Sockets: fds[1:], link: link, netlink: Netlink(fds[0]), name: fmt.Sprint("member", link.Member.Number), index: index, Namespace: -1}
	if err := r.configure(); err != nil {
		r.closeDescriptors()
		return nil, fmt.Errorf("configure a network namespace: %w", err)
	}
	return r, nil
}

// Number returns the member's.
func (r *Router) Number() uint8 { return r.link.Member.Number }

// Serves reports whether a link differs from the router's in no more than its names.
func (r *Router) Serves(l Link) bool {
	return l.Routed && l.Member == r.link.Member && slices.Equal(l.Ports, r.link.Ports) && slices.Equal(l.Listed, r.link.Listed)
}

// Close removes the sandbox's interface. No packet passes when it returns.
func (r *Router) Close() error {
	defer r.closeDescriptors()
	return r.netlink.removeLink(r.name)
}

func (r *Router) closeDescriptors() {
	for _, fd := range slices.Concat(r.Sockets, []int{int(r.netlink), r.Namespace}) {
		_ = unix.Close(fd)
	}
}

func (r *Router) configure() (err error) {
	if r.Namespace, err = r.netlink.namespace(); err != nil {
		return err
	}
	if err := r.netlink.raise(loopbackIndex); err != nil {
		return err
	}
	if err := r.netlink.addAddress(loopbackIndex, single(Resolver), unix.RT_SCOPE_UNIVERSE); err != nil {
		return err
	}
	for _, prefix := range r.link.outside() {
		if err := r.netlink.addRoute(localRoute, prefix, loopbackIndex); err != nil {
			return err
		}
	}
	return r.netlink.removeLink(r.name) // the kernel removes that of a previous run in the background
}

// Connect gives the sandbox its interface. Packets pass when it returns.
func (r *Router) Connect(inside Netlink, deadline time.Time) error {
	ours := pairEnd{r.netlink, r.index, r.name}
	if err := addPair(ours, pairEnd{inside, insideIndex, "eth0"}, r.link.Address()); err != nil {
		return fmt.Errorf("create a veth pair: %w", err)
	}
	if err := r.route(inside); err != nil {
		return fmt.Errorf("configure a veth pair: %w", err)
	}
	if err := r.listen(); err != nil {
		return fmt.Errorf("listen on a veth pair: %w", err)
	}
	return ours.awaitRunning(deadline)
}

func (r *Router) route(inside Netlink) error {
	forwards := attribute(unix.IFLA_AF_SPEC, attribute(unix.AF_INET, attribute(unix.IFLA_INET_CONF, attribute(devconfForwarding, u32(1)))))
	if err := r.netlink.raise(r.index, forwards); err != nil {
		return err
	}
	if err := inside.raise(insideIndex); err != nil {
		return err
	}
	if err := inside.addAddress(insideIndex, netip.PrefixFrom(r.link.Address(), Subnet.Bits()), unix.RT_SCOPE_UNIVERSE); err != nil {
		return err
	}
	for _, prefix := range r.link.outside() {
		if err := inside.addRoute(gatewayRoute, prefix, insideIndex, attribute(unix.RTA_GATEWAY, Resolver.AsSlice())); err != nil {
			return err
		}
	}
	return r.netlink.addRoute(linkRoute, single(r.link.Address()), r.index)
}

func (r *Router) listen() error {
	for _, fd := range r.Sockets {
		if err := unix.BindToDevice(fd, r.name); err != nil {
			return err
		}
	}
	if err := unix.Bind(r.Sockets[DNSSocket], &unix.SockaddrInet4{Addr: Resolver.As4(), Port: DNSPort}); err != nil {
		return err
	}
	for i, port := range r.link.Ports {
		fd := r.Sockets[FirstListener+i]
		if err := unix.Bind(fd, &unix.SockaddrInet4{Port: int(port)}); err != nil {
			return err
		}
		if err := unix.Listen(fd, backlog); err != nil {
			return err
		}
	}
	return nil
}

package sandboxnet

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// socketBuffer limits what the kernel holds for each direction of a connection to a host port.
const socketBuffer = 128 << 10

// HostLink leads from a sandbox to a namespace that has only its host ports. It lasts until the process ends.
type HostLink struct {
	netlink Netlink
	// Knocks is for WatchKnocks. It is -1 on a host without packet sockets.
	Knocks int
}

// OpenHostLink gives a sandbox the interface host0.
func OpenHostLink(inside Netlink, deadline time.Time) (*HostLink, error) {
	fds, err := enterNamespace(nil, []socketKind{{unix.AF_NETLINK, unix.SOCK_RAW, unix.NETLINK_ROUTE}})
	if err != nil {
		return nil, err
	}
	l := &HostLink{netlink: Netlink(fds[0])}
	if err := l.connect(inside, deadline); err != nil {
		_ = unix.Close(fds[0])
		return nil, fmt.Errorf("create a veth pair: %w", err)
	}
	l.Knocks = openKnocks(l.netlink)
	return l, nil
}

func (l *HostLink) connect(inside Netlink, deadline time.Time) error {
	ours, theirs := pairEnd{l.netlink, insideIndex, "sandbox"}, pairEnd{inside, insideIndex + 1, "host0"}
	if err := addPair(ours, theirs, HostAddress); err != nil {
		return err
	}
	address := HostAddress
	for _, end := range []pairEnd{ours, theirs} {
		if err := end.netlink.raise(end.index); err != nil {
			return err
		}
		if err := end.netlink.addAddress(end.index, netip.PrefixFrom(address, 30), unix.RT_SCOPE_UNIVERSE); err != nil {
			return err
		}
		address = address.Next()
	}
	_ = l.addGateway(theirs) // HostAddress also works on a kernel without routing rules
	return ours.awaitRunning(deadline)
}

// addGateway sends TCP for the Resolver's address through the link, because Docker's clients take a
// network's gateway for the host. DNS uses only UDP, and still goes to the router.
func (l *HostLink) addGateway(theirs pairEnd) error {
	gateway := single(Resolver)
	if err := l.netlink.addAddress(insideIndex, gateway, unix.RT_SCOPE_UNIVERSE); err != nil {
		return err
	}
	if err := theirs.netlink.addRoute(hostRoute, gateway, theirs.index); err != nil {
		return err
	}
	return theirs.netlink.addTCPRule(gateway, hostTable)
}

// Listen returns a listener at HostAddress, which also gets the connections to the gateway.
func (l *HostLink) Listen(port uint16) (int, error) {
	return l.netlink.Listen(netip.AddrPortFrom(netip.IPv4Unspecified(), port))
}

// Listen returns a listener in the socket's namespace. Closing one of its connections resets that.
func (n Netlink) Listen(at netip.AddrPort) (int, error) {
	fd, err := n.openSocket(socketKind{unix.AF_INET, unix.SOCK_STREAM})
	if err != nil {
		return -1, err
	}
	err = unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
	for option, value := range map[int]int{unix.SO_REUSEADDR: 1, unix.SO_RCVBUF: socketBuffer, unix.SO_SNDBUF: socketBuffer} {
		err = errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, option, value))
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())})
	}
	if err == nil {
		err = unix.Listen(fd, backlog)
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func (n Netlink) openSocket(kind socketKind) (int, error) {
	fd, err := n.namespace()
	if err != nil {
		return -1, err
	}
	namespace := os.NewFile(uintptr(fd), "net")
	defer namespace.Close()
	fds, err := enterNamespace(namespace, []socketKind{kind})
	if err != nil {
		return -1, err
	}
	return fds[0], nil
}

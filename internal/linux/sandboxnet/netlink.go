package sandboxnet

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Netlink is a routing socket, which configures the namespace that it was created in. The
// netlink libraries import package net, which the supervisor must not.
type Netlink int

// Values that x/sys lacks.
const (
	vethInfoPeer      = 1
	devconfForwarding = 1
	loopbackIndex     = 1
)

// OpenNetlink needs no privilege.
func OpenNetlink() (Netlink, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	return Netlink(fd), err
}

// call returns the start of the response's body.
func (n Netlink) call(kind, flags uint16, parts ...[]byte) ([]byte, error) {
	body := slices.Concat(parts...)
	msg := slices.Concat(u32(unix.SizeofNlMsghdr+len(body)), u16(kind), u16(unix.NLM_F_REQUEST|flags), u32(0), u32(0), body)
	// With an explicit address, the kernel checks the sender's capabilities, and not those of the socket's creator.
	if err := unix.Sendto(int(n), msg, 0, &unix.SockaddrNetlink{}); err != nil {
		return nil, err
	}
	response := make([]byte, unix.SizeofNlMsghdr+unix.SizeofIfInfomsg)
	if _, _, err := unix.Recvfrom(int(n), response, unix.MSG_DONTWAIT); err != nil { // the kernel responds during the send
		return nil, err
	}
	body = response[unix.SizeofNlMsghdr:]
	code := int32(binary.NativeEndian.Uint32(body))
	if binary.NativeEndian.Uint16(response[4:]) == unix.NLMSG_ERROR && code != 0 {
		return nil, syscall.Errno(-code)
	}
	return body, nil
}

func (n Netlink) change(kind, flags uint16, parts ...[]byte) error {
	_, err := n.call(kind, unix.NLM_F_ACK|flags, parts...)
	return err
}

// ensure creates an address or a route, unless it exists.
func (n Netlink) ensure(kind uint16, parts ...[]byte) error {
	return n.change(kind, unix.NLM_F_CREATE|unix.NLM_F_REPLACE, parts...)
}

// namespace opens the socket's network namespace.
func (n Netlink) namespace() (int, error) { return unix.IoctlRetInt(int(n), unix.SIOCGSKNS) }

func (n Netlink) raise(index int, attributes ...[]byte) error {
	return n.change(unix.RTM_SETLINK, 0, linkHeader(index, unix.IFF_UP), slices.Concat(attributes...))
}

func (n Netlink) running(index int) (bool, error) {
	header, err := n.call(unix.RTM_GETLINK, 0, linkHeader(index, 0))
	if err != nil {
		return false, err
	}
	return binary.NativeEndian.Uint32(header[8:])&unix.IFF_RUNNING != 0, nil
}

func (n Netlink) removeLink(name string) error {
	err := n.change(unix.RTM_DELLINK, 0, linkHeader(0, 0), attribute(unix.IFLA_IFNAME, text(name)))
	if errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

func (n Netlink) addAddress(index int, address netip.Prefix, scope byte) error {
	return n.ensure(unix.RTM_NEWADDR, []byte{unix.AF_INET, byte(address.Bits()), 0, scope}, u32(index), attribute(unix.IFA_LOCAL, address.Addr().AsSlice()))
}

// routeKind has a route's table, protocol, scope and type.
type routeKind [4]byte

var (
	localRoute   = routeKind{unix.RT_TABLE_LOCAL, unix.RTPROT_STATIC, unix.RT_SCOPE_HOST, unix.RTN_LOCAL}
	linkRoute    = routeKind{unix.RT_TABLE_MAIN, unix.RTPROT_STATIC, unix.RT_SCOPE_LINK, unix.RTN_UNICAST}
	gatewayRoute = routeKind{unix.RT_TABLE_MAIN, unix.RTPROT_STATIC, unix.RT_SCOPE_UNIVERSE, unix.RTN_UNICAST}
	hostRoute    = routeKind{hostTable, unix.RTPROT_STATIC, unix.RT_SCOPE_LINK, unix.RTN_UNICAST}
)

// hostTable is a routing table for a HostLink.
const hostTable = 84

// addTCPRule makes TCP to some addresses use a routing table before the main one.
func (n Netlink) addTCPRule(to netip.Prefix, table byte) error {
	header := []byte{unix.AF_INET, byte(to.Bits()), 0, 0, table, 0, 0, unix.FR_ACT_TO_TBL}
	return n.change(unix.RTM_NEWRULE, unix.NLM_F_CREATE, header, u32(0),
		attribute(unix.FRA_DST, to.Addr().AsSlice()), attribute(unix.FRA_IP_PROTO, []byte{unix.IPPROTO_TCP}))
}

func (n Netlink) addRoute(kind routeKind, to netip.Prefix, index int, attributes ...[]byte) error {
	return n.ensure(unix.RTM_NEWROUTE, []byte{unix.AF_INET, byte(to.Bits()), 0, 0}, kind[:], u32(0),
		attribute(unix.RTA_DST, to.Addr().AsSlice()), attribute(unix.RTA_OIF, u32(index)), slices.Concat(attributes...))
}

// linkHeader is a struct ifinfomsg that sets flags.
func linkHeader(index, flags int) []byte {
	return slices.Concat(u32(0), u32(index), u32(flags), u32(flags))
}

func attribute(kind uint16, parts ...[]byte) []byte {
	value := slices.Concat(parts...)
	return slices.Concat(u16(uint16(unix.SizeofRtAttr+len(value))), u16(kind), value, make([]byte, -len(value)&3))
}

func u16(v uint16) []byte { return binary.NativeEndian.AppendUint16(nil, v) }

func u32(v int) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(v)) }

func text(s string) []byte { return append([]byte(s), 0) }

func single(address netip.Addr) netip.Prefix { return netip.PrefixFrom(address, address.BitLen()) }

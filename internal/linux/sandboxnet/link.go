package sandboxnet

import (
	"cmp"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Link describes a sandbox's network.
type Link struct {
	// Routed gives it an interface to a router. Otherwise it only gets a second loopback address.
	Routed bool   `json:"routed,omitempty"`
	Member Member `json:"member,omitzero"`
	// Ports are those of the policy's rules, and Listed are its rules for addresses.
	Ports  []uint16         `json:"ports,omitempty"`
	Listed []netip.AddrPort `json:"listed,omitempty"`
	// Names are the member's, as in Peer.
	Names []string `json:"names,omitempty"`
	// Generation counts the earlier links of a running sandbox.
	Generation int `json:"-"`
}

// Address returns that of the sandbox's interface.
func (l Link) Address() netip.Addr { return Address(cmp.Or(l.Member.Number, FirstMember)) }

// outside returns the destinations that lead to the gateway.
func (l Link) outside() []netip.Prefix {
	prefixes := []netip.Prefix{Mapped}
	for _, listed := range l.Listed {
		a := listed.Addr()
		if a.Is4() && (a.IsGlobalUnicast() || a.IsLinkLocalUnicast()) && !Subnet.Contains(a) {
			prefixes = append(prefixes, single(a))
		}
	}
	return prefixes
}

// AddLoopbackAddress makes glibc return IPv4 addresses to a program that sets AI_ADDRCONFIG, which
// takes any address but 127.0.0.1.
func (n Netlink) AddLoopbackAddress() error {
	return n.addAddress(loopbackIndex, netip.PrefixFrom(netip.AddrFrom4([4]byte{127, 0, 1, 1}), 8), unix.RT_SCOPE_HOST)
}

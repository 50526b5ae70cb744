package sandboxnet

import "net/netip"

// The numbers of a group's members. A sandbox without a group has FirstMember.
const (
	FirstMember = 2
	LastMember  = 254
)

var (
	// Subnet has the members and the Resolver.
	Subnet = netip.PrefixFrom(Address(0), 24)
	// Resolver is the DNS server.
	Resolver = Address(1)
	// Mapped has the addresses that stand for names outside the sandbox. RFC 2544 reserves them.
	Mapped = netip.PrefixFrom(netip.AddrFrom4([4]byte{198, 19}), 16)
	// HostAddress has the ports that an instance's client serves.
	HostAddress = netip.AddrFrom4([4]byte{172, 27, 84, 1})
)

// HostName is the name of HostAddress, and HostLine its line in /etc/hosts.
const (
	HostName = "host.docker.internal"
	HostLine = "172.27.84.1\t" + HostName
)

// ResolvConf names the Resolver, and lets glibc wait 25 s for a daemon that restarts. Without a router, a query fails immediately.
const ResolvConf = "nameserver 172.27.83.1\noptions attempts:5\n"

// Address returns the address of the member with a number.
func Address(number uint8) netip.Addr { return netip.AddrFrom4([4]byte{172, 27, 83, number}) }

// Member is a sandbox's place in a group.
type Member struct {
	// Dir is where the supervisors of the group find each other. It exists, and only they write to it.
	Dir string `json:"dir,omitempty"`
	// Number differs from those of all other members.
	Number uint8 `json:"number,omitempty"`
}

// Peer is a member as DNS shows it.
type Peer struct {
	// Names are in lower case, the host name first.
	Names  []string
	Number uint8
	// Live is false while it is stopped. Its names then do not resolve.
	Live bool
}

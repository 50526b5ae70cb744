package networks

import (
	"net/netip"

	"github.com/moby/moby/api/types/network"
)

// All networks have the addresses of package sandboxnet, which builds only on Linux.
var (
	Subnet  = netip.PrefixFrom(netip.AddrFrom4([4]byte{172, 27, 83}), 24)
	Gateway = Subnet.Addr().Next()
	// Ungrouped is the address of each container that has only the default network.
	Ungrouped = Gateway.Next()
)

// described adds what is not stored of a network. Clients expect its maps even if they are empty.
func described(n network.Network) network.Network {
	n.EnableIPv4, n.IPAM.Driver = true, "default"
	if n.Name != network.NetworkNone && n.Name != network.NetworkHost {
		n.IPAM.Config = []network.IPAMConfig{{Subnet: Subnet, Gateway: Gateway}}
	}
	if n.Labels == nil {
		n.Labels = map[string]string{}
	}
	if n.Options == nil {
		n.Options = map[string]string{}
	}
	return n
}

// Host is where containers reach the client's host.
var Host = netip.AddrFrom4([4]byte{172, 27, 84, 1})

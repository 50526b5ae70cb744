package sandboxnet

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// pairEnd is one interface of a veth pair.
type pairEnd struct {
	netlink Netlink
	index   int
	name    string
}

// addPair gives both ends one hardware address, which it derives from address.
func addPair(ours, theirs pairEnd, address netip.Addr) error {
	namespace, err := theirs.netlink.namespace()
	if err != nil {
		return err
	}
	defer unix.Close(namespace)
	describe := func(e pairEnd) []byte {
		return slices.Concat(linkHeader(e.index, unix.IFF_NOARP), attribute(unix.IFLA_IFNAME, text(e.name)), attribute(unix.IFLA_MTU, u32(mtu)),
			attribute(unix.IFLA_ADDRESS, []byte{2, 0}, address.AsSlice()),
			attribute(unix.IFLA_NUM_TX_QUEUES, u32(1)), attribute(unix.IFLA_NUM_RX_QUEUES, u32(1))) // the default is one per CPU
	}
	peer := attribute(vethInfoPeer, describe(theirs), attribute(unix.IFLA_NET_NS_FD, u32(namespace)))
	return ours.netlink.change(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL, describe(ours),
		attribute(unix.IFLA_LINKINFO, attribute(unix.IFLA_INFO_KIND, text("veth")), attribute(unix.IFLA_INFO_DATA, peer)))
}

// awaitRunning is for the end that was raised first, which drops packets until the kernel has noticed the other.
func (e pairEnd) awaitRunning(deadline time.Time) error {
	for {
		running, err := e.netlink.running(e.index)
		if running || err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return errors.New("the veth pair did not start")
		}
		time.Sleep(100 * time.Microsecond)
	}
}

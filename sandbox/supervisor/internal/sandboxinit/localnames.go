package sandboxinit

import (
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sandboxnet"
)

// localAddresses resolves a name of the instance or its group. A stopped member is local, but has no address.
func localAddresses(host string, inGroup bool) (addresses []netip.Addr, local bool) {
	if literal, err := netip.ParseAddr(host); err == nil {
		addresses = []netip.Addr{literal}
	} else {
		addresses = hostsEntries(passwd.ReadText("/etc/hosts"), host)
	}
	switch {
	case len(addresses) > 0:
		addresses = slices.DeleteFunc(addresses, func(a netip.Addr) bool {
			return !a.IsLoopback() && !a.IsUnspecified() && !sandboxnet.Subnet.Contains(a) && a != sandboxnet.HostAddress
		})
		return addresses, len(addresses) > 0
	case strings.HasSuffix(host, ".localhost"):
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback()}, true
	case inGroup:
		return askForMember(host)
	}
	return nil, false
}

// hostsEntries returns a name's addresses in the text of /etc/hosts.
func hostsEntries(text, host string) (addresses []netip.Addr) {
	for line := range strings.Lines(strings.ToLower(text)) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) < 2 || !slices.Contains(fields[1:], host) {
			continue
		}
		if address, err := netip.ParseAddr(fields[0]); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// askForMember sends a DNS query without recursion, which the gateway refuses for a name outside the group.
func askForMember(host string) (addresses []netip.Addr, local bool) {
	const noSuchName, recordSize = 3, 16
	query := []byte{0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0}
	for label := range strings.SplitSeq(host, ".") {
		if label == "" || len(label) > 63 || len(host) > 253 {
			return nil, false
		}
		query = append(append(query, byte(len(label))), label...)
	}
	query = append(query, 0, 0, 1, 0, 1) // type A, class IN
	response, err := exchangeDNS(query)
	if err != nil || len(response) < len(query) {
		return nil, false
	}
	for records := response[len(query):]; len(records) >= recordSize; records = records[recordSize:] {
		addresses = append(addresses, netip.AddrFrom4([4]byte(records[recordSize-4:])))
	}
	return addresses, len(addresses) > 0 || response[3]&0xf == noSuchName
}

func exchangeDNS(query []byte) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), "dns")
	defer socket.Close()
	if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: sandboxnet.Resolver.As4(), Port: sandboxnet.DNSPort}); err != nil {
		return nil, err
	}
	response := make([]byte, 512)
	for range gatewayPatience / time.Second {
		if _, err := socket.Write(query); err != nil {
			return nil, err
		}
		_ = socket.SetReadDeadline(time.Now().Add(time.Second))
		if n, err := socket.Read(response); !os.IsTimeout(err) {
			return response[:n], err
		}
	}
	return nil, os.ErrDeadlineExceeded
}

package launch

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/base/netfallback"
)

// Link is a network interface of the host with the address that other hosts use.
type Link struct {
	Name    string
	Address netip.Addr
}

// FindLink returns the named interface. Without a name it returns that of the default route,
// or else the first with a global address, or else loopback.
func FindLink(name string) (Link, error) {
	links, err := hostLinks()
	if err != nil {
		return Link{}, err
	}
	routes, _ := os.ReadFile("/proc/net/route") // without it there is no default route
	return chooseLink(links, name, defaultRoute(string(routes)))
}

// hostLinks lists the usable addresses of the interfaces that are up.
func hostLinks() (links []Link, err error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	for _, in := range interfaces {
		if in.Flags&net.FlagUp == 0 {
			continue
		}
		addresses, _ := in.Addrs() // it may have been removed since
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && (p.Addr().IsGlobalUnicast() || p.Addr().IsLoopback()) {
				links = append(links, Link{in.Name, p.Addr()})
			}
		}
	}
	return links, nil
}

// chooseLink prefers IPv4 on the same interface, because not all launchers support IPv6.
func chooseLink(links []Link, name, route string) (Link, error) {
	for _, wanted := range []func(Link) bool{
		func(l Link) bool { return l.Name == cmp.Or(name, route) && l.Address.Is4() },
		func(l Link) bool { return l.Name == cmp.Or(name, route) },
		func(l Link) bool { return name == "" && l.Address.IsGlobalUnicast() && l.Address.Is4() },
		func(l Link) bool { return name == "" && l.Address.IsGlobalUnicast() },
		func(Link) bool { return name == "" },
	} {
		if i := slices.IndexFunc(links, wanted); i >= 0 {
			return links[i], nil
		}
	}
	if name == "" {
		return Link{}, errors.New("no interface is up and has an address")
	}
	return Link{}, fmt.Errorf("the interface %s is missing, is down or has no address", name)
}

// defaultRoute returns the interface of the best default route in /proc/net/route, or "".
func defaultRoute(table string) (name string) {
	var best uint64
	for line := range strings.Lines(table) {
		f := strings.Fields(line) // interface, destination, gateway, flags, references, use, metric, mask
		if len(f) < 8 || f[1] != "00000000" || f[7] != "00000000" {
			continue
		}
		if metric, err := strconv.ParseUint(f[6], 10, 32); err == nil && (name == "" || metric < best) {
			name, best = f[0], metric
		}
	}
	return name
}

// interfaceWith returns the name of the interface that has an address.
func interfaceWith(address string) (string, error) {
	links, err := hostLinks()
	if err != nil {
		return "", err
	}
	for _, l := range links {
		if l.Address.String() == address {
			return l.Name, nil
		}
	}
	return "", refuse("the runner no longer has the address %s; repeat the call", address)
}

// hostPolicy returns the policy of a sandbox with the host's network. A reload may have changed
// it since the request was accepted.
func (r *request) hostPolicy() (Network, error) {
	if r.settings.HostFallback && r.Network == netfallback.Host {
		return Network{Host: true}, nil
	}
	n := r.settings.Networks[r.Network]
	if !n.Host {
		return n, refuse("the network policy %q no longer gives the host's network", r.Network)
	}
	return n, nil
}

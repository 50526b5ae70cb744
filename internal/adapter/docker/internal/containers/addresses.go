package containers

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/base/lazyre"
)

// maxAliases and aliasPattern are the API's limits.
const maxAliases = 64

var aliasPattern = lazyre.New(`^[a-zA-Z0-9_.-]{1,253}$`)

// hasNames reports whether containers find each other by name on a network.
func hasNames(name string) bool {
	return name != network.NetworkBridge && name != network.NetworkNone && name != network.NetworkHost
}

// address returns that of a running container. It is the same on all its networks.
func (r *record) address() netip.Addr {
	if r.Networks[network.NetworkNone] != nil || r.onHost() {
		return r.Address
	}
	return cmp.Or(r.Address, networks.Ungrouped)
}

// dnsNames returns a container's names on one network.
func (r *record) dnsNames(on *network.EndpointSettings) []string {
	names := append([]string{r.Name, r.ID[:shortID]}, on.Aliases...)
	slices.Sort(names)
	return distinct(append(names, r.Config.Hostname))
}

// aliases returns the instance's names. Docker also resolves NAME.NETWORK, so those follow as far as they fit.
func (r *record) aliases() []string {
	all := []string{r.Name, r.ID[:shortID]}
	var qualified []string
	for _, on := range slices.Sorted(maps.Keys(r.Networks)) {
		all = append(all, r.Networks[on].Aliases...)
		for _, name := range r.dnsNames(r.Networks[on]) {
			name += "." + on
			if _, err := netip.ParseAddr(name); err != nil && hasNames(on) && aliasPattern.MatchString(name) {
				qualified = append(qualified, name)
			}
		}
	}
	all = distinct(all)
	free := max(maxAliases-len(all), 0)
	return append(all, qualified[:min(len(qualified), free)]...)
}

// distinct removes repeated names in place, and keeps the order.
func distinct(names []string) []string {
	seen := map[string]int{}
	return slices.DeleteFunc(names, func(name string) bool {
		seen[name]++
		return seen[name] > 1
	})
}

func endpoints(r *record) map[string]*network.EndpointSettings {
	all := map[string]*network.EndpointSettings{}
	for name, endpoint := range r.Networks {
		e := endpoint.Copy()
		if hasNames(name) && r.live() {
			e.DNSNames = r.dnsNames(e)
		}
		if r.live() {
			e.EndpointID = r.ID
		}
		if r.live() && name != network.NetworkNone && !r.onHost() {
			e.IPAddress, e.IPPrefixLen, e.Gateway = r.address(), networks.Subnet.Bits(), networks.Gateway
		}
		all[name] = e
	}
	return all
}

// networkEvents reports that a container enters its networks at a start, or leaves them at its end.
func (b *box) networkEvents(action events.Action) {
	for name, endpoint := range b.get().Networks {
		b.networkEvent(action, name, endpoint)
	}
}

func (b *box) networkEvent(action events.Action, name string, endpoint *network.EndpointSettings) {
	attributes := map[string]string{"name": name, "container": b.id, "type": "bridge"}
	if name == network.NetworkNone {
		attributes["type"] = "null"
	}
	if name == network.NetworkHost {
		attributes["type"] = name
	}
	b.t.cfg.Events.Add(events.NetworkEventType, action, endpoint.NetworkID, attributes)
}

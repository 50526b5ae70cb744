package runnerd

import (
	"net"
	"net/netip"
	"slices"

	"skerry.internal/internal/api/visit"
	"skerry.internal/npu/manifest"
	"skerry.internal/sandbox/egress"
)

// placeDigest stands for something of the host that Skerry cannot compare. No other runner has it, unless an admin has declared it shared.
func (c Config) placeDigest(sharedID string) string {
	if sharedID == "" {
		return digestOf([]string{"only on", c.Name})
	}
	return digestOf(sharedID)
}

// addOwnParts adds a digest for each of the host's own servers and assets that a policy or a workload can use.
func (c Config) addOwnParts(digests map[string]string, host hostFacts) {
	for name, policy := range c.Network.Policies {
		for _, part := range policy.comparedServers(host.addresses) {
			digests[visit.OwnKey(visit.PolicyPrefix+name, part)] = c.placeDigest(policy.SharedID)
		}
	}
	for _, w := range host.workloads {
		parts := NetworkPolicy{Allow: w.Network.Allow, Host: w.Nodes.Network != "", SharedID: c.NPU.SharedID}.comparedServers(host.addresses)
		if slices.ContainsFunc(w.Assets, isUnpinned) {
			parts = append(parts, "assets")
		}
		for _, part := range parts {
			digests[visit.OwnKey(visit.WorkloadPrefix+w.ID, part)] = c.placeDigest(c.NPU.SharedID)
		}
	}
}

func isUnpinned(a manifest.Asset) bool { return a.Host != "" && a.SHA256 == "" }

// comparedServers is ownServers, but has every allowed address if the policy is declared shared. The declaration then also
// covers an address that only the other runner has.
func (p NetworkPolicy) comparedServers(own []netip.Addr) []string {
	if p.SharedID != "" {
		own = p.addresses()
	}
	return p.ownServers(own)
}

// addresses returns those that the policy's rules name.
func (p NetworkPolicy) addresses() (all []netip.Addr) {
	for _, text := range p.Allow {
		rule, _ := egress.ParseAllowRule(text) // the configuration is valid
		if target, err := netip.ParseAddrPort(rule.String()); err == nil {
			all = append(all, target.Addr().Unmap())
		}
	}
	return all
}

// ownServers returns the allowed addresses that lead to a host with the given ones, or "network" for its whole network.
func (p NetworkPolicy) ownServers(own []netip.Addr) (servers []string) {
	if p.Host {
		return []string{"network"}
	}
	for _, address := range p.addresses() {
		if address.IsLoopback() || address.IsUnspecified() || address.IsLinkLocalUnicast() || slices.Contains(own, address) {
			servers = append(servers, address.String())
		}
	}
	return servers
}

// hostAddresses returns those of the host's interfaces.
func hostAddresses() (addresses []netip.Addr) {
	all, _ := net.InterfaceAddrs() // a host that cannot list them still has its loopback
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			addresses = append(addresses, prefix.Addr().Unmap())
		}
	}
	return addresses
}

package egress

import (
	"net/netip"
	"slices"
)

// siteKinds are the non-public kinds of address that a site's own server may have.
var siteKinds = []string{"private", "shared (CGNAT)", "loopback", "documentation", "benchmarking", "reserved", "unique-local", "site-local", ownKind}

// metadataBlocks are cloud metadata services whose addresses are of a kind in siteKinds.
var metadataBlocks = []netip.Prefix{
	netip.MustParsePrefix("100.100.100.200/32"),     // Alibaba
	netip.MustParsePrefix("100.96.0.96/32"),         // Volcengine
	netip.MustParsePrefix("fd00:ec2::/32"),          // AWS
	netip.MustParsePrefix("fd20:ce::254/128"),       // Google
	netip.MustParsePrefix("fd00:c1::a9fe:a9fe/128"), // Oracle
	netip.MustParsePrefix("fd00:a9fe:a9fe::1/128"),  // Akamai
	netip.MustParsePrefix("fd00:42::42/128"),        // Scaleway
}

// onSite reports whether a rule in Site names the target.
func (p *Policy) onSite(t target) bool {
	return slices.ContainsFunc(p.Site, func(r Rule) bool { return r.allows(t) })
}

// hosts reports whether a server of the site may have this address, which is of the given kind.
func (s Site) hosts(addr netip.Addr, kind string) bool {
	contains := func(p netip.Prefix) bool { return p.Contains(addr) }
	if _, tunnelled := s.embedded(addr); tunnelled || slices.ContainsFunc(metadataBlocks, contains) || slices.ContainsFunc(s.Deny, contains) {
		return false
	}
	return kind == "" || slices.Contains(siteKinds, kind)
}

// checkSiteAddress refuses a site host that is written as an address which no name
// of a site host could resolve to.
func (s Site) checkSiteAddress(p *Policy, t target) *refusal {
	if t.host != "" || !p.onSite(t) || s.hosts(t.addr, s.classify(t.addr)) {
		return nil
	}
	return deny(reasonSpecial, "%s is a link-local, metadata or denied address", t.addr)
}

// permits reports whether the target's name may resolve to this non-public address.
func (s Site) permits(p *Policy, t target, addr netip.Addr, kind string) bool {
	if p.lists(addr, t.port) {
		return s.checkSiteAddress(p, target{addr: addr, port: t.port}) == nil
	}
	return p.onSite(t) && s.hosts(addr, kind)
}

package egress

import (
	"net"
	"net/netip"
	"testing"
)

// The fixture's dialer only records these addresses.
func TestSiteHosts(t *testing.T) {
	for addr, reachable := range map[string]bool{
		"10.1.2.3": true, "100.64.0.9": true, "127.0.0.9": true, "203.0.113.7": true, "fd12::7": true,
		"169.254.169.254": false, "169.254.0.23": false, "fe80::1": false, "168.63.129.16": false, "100.100.100.200": false, "192.0.0.192": false,
		"fd00:ec2::254": false, "fd20:ce::254": false, "64:ff9b::a9fe:a9fe": false, "fd64::a9fe:a9fe": false, "0.0.0.0": false, "224.0.0.1": false, "10.9.0.1": false,
	} {
		t.Run(addr, func(t *testing.T) {
			literal := net.JoinHostPort(addr, "80")
			for _, host := range []string{"mirror.example:80", literal} {
				f := newFixture(t, func(c *Config, p *Policy) {
					c.Site = Site{Deny: []netip.Prefix{netip.MustParsePrefix("10.9.0.0/16")}, NAT64: []netip.Prefix{netip.MustParsePrefix("fd64::/96")}}
					p.Site = mustRules(t, host, "unlisted.example")
				}, map[string][]string{"mirror.example": {addr}, "other.example": {addr}}, nil, host, "other.example")
				wantRefused(t, f.get(t, "http://unlisted.example/"), 403, reasonNotAllowed)
				if host != literal || !reachable {
					wantRefused(t, f.get(t, "http://other.example/"), 403, reasonSpecial)
				}
				response, want := f.get(t, "http://"+host+"/"), literal
				if !reachable {
					want = ""
					wantRefused(t, response, 403, reasonSpecial)
				}
				if f.dialled() != want {
					t.Errorf("%s: dialled %q, want %q", host, f.dialled(), want)
				}
			}
		})
	}
}

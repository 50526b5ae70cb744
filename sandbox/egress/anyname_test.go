package egress

import "testing"

// The fixture's dialer only records these addresses.
func TestAnyName(t *testing.T) {
	upstream, err := ParseUpstream("http://192.0.2.1:3128", nil, "")
	if err != nil {
		t.Fatal(err)
	}
	for want, proxy := range map[string]*Upstream{"93.184.216.34:80": nil, "192.0.2.1:3128": upstream} {
		f := newFixture(t, func(c *Config, p *Policy) { c.Upstream, p.AnyName = proxy, true }, map[string][]string{
			"public.example": {"93.184.216.34"}, "private.example": {"10.1.2.3"}, "loopback.example": {"127.0.0.9"}, "link.example": {"169.254.0.23"},
		}, nil)
		for host, reason := range map[string]string{
			"private.example": reasonSpecial, "loopback.example": reasonSpecial, "link.example": reasonSpecial,
			"10.1.2.3": reasonAddress, "public.example:22": reasonNotAllowed,
		} {
			wantRefused(t, f.get(t, "http://"+host+"/"), 403, reason)
		}
		f.get(t, "http://public.example/")
		if f.dialled() != want {
			t.Errorf("dialled %q, want %q", f.dialled(), want)
		}
	}
}

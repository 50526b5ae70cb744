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

func allowRules(t *testing.T, texts ...string) (rules []Rule) {
	t.Helper()
	for _, text := range texts {
		r, err := ParseAllowRule(text)
		if err != nil || r.String() != text {
			t.Fatalf("%s: got %v, %v", text, r, err)
		}
		rules = append(rules, r)
	}
	return rules
}

// The fixture's dialer only records these addresses.
func TestStarRuleKeepsTheAddressChecks(t *testing.T) {
	upstream, err := ParseUpstream("http://192.0.2.1:3128", nil, "")
	if err != nil {
		t.Fatal(err)
	}
	star := allowRules(t, "*", "*:8080")
	policies := map[string]Policy{
		"policy": {Allow: star},
		"filter": {Allow: allowRules(t, "private.example", "*:80", "public.example:8080"), Narrows: &Policy{Allow: star}},
	}
	for name, policy := range policies {
		for want, proxy := range map[string]*Upstream{"198.51.99.7:80 198.51.99.7:8080": nil, "192.0.2.1:3128 192.0.2.1:3128": upstream} {
			f := newFixture(t, func(c *Config, p *Policy) { c.Upstream, *p = proxy, policy }, map[string][]string{
				"public.example": {"198.51.99.7"}, "private.example": {"10.1.2.3"}, "loopback.example": {"127.0.0.9"},
			}, nil)
			for host, reason := range map[string]string{
				"private.example": reasonSpecial, "loopback.example": reasonSpecial, "198.51.99.7": reasonAddress, "public.example:22": reasonNotAllowed,
			} {
				wantRefused(t, f.get(t, "http://"+host+"/"), 403, reason)
			}
			f.get(t, "http://public.example/")
			f.get(t, "http://public.example:8080/")
			if f.dialled() != want {
				t.Errorf("%s: dialled %q, want %q", name, f.dialled(), want)
			}
		}
	}
}

func FuzzParseAllowRule(f *testing.F) {
	for _, text := range []string{"*", "*:443", "*:", "*:0", "*:80:80", "*:[::1]", "**", "*.a.example"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseAllowRule(text)
		if err != nil {
			return
		}
		if again, err := ParseAllowRule(r.String()); err != nil || again != r {
			t.Errorf("%q prints as %q, which reads as %v, %v", text, r, again, err)
		}
		if _, err := ParseRule(text); (err != nil) != (r.host == anyHost) || r.host == anyHost && r.String() != text {
			t.Errorf("%q is %v, and ParseRule returns %v", text, r, err)
		}
	})
}

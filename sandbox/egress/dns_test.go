package egress

import (
	"bufio"
	"bytes"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"skerry.internal/internal/linux/sandboxnet"
)

func dnsQuery(t testing.TB, name string, kind dnsmessage.Type) []byte {
	m := dnsmessage.Message{Header: dnsmessage.Header{ID: 7, RecursionDesired: true},
		Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name + "."), Type: kind, Class: dnsmessage.ClassINET}}}
	query, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return query
}

// lookUp returns the response's code and records.
func lookUp(t *testing.T, r *router, name string, kind dnsmessage.Type) string {
	t.Helper()
	var m dnsmessage.Message
	if err := m.Unpack(r.respond(dnsQuery(t, name, kind))); err != nil || m.ID != 7 {
		t.Fatal(m, err)
	}
	parts := []string{strings.TrimPrefix(m.RCode.String(), "RCode")}
	for _, record := range m.Answers {
		switch body := record.Body.(type) {
		case *dnsmessage.AResource:
			parts = append(parts, netip.AddrFrom4(body.A).String())
		case *dnsmessage.PTRResource:
			parts = append(parts, body.PTR.String())
		}
	}
	return strings.Join(parts, " ")
}

func TestI7OnlyAllowedNamesAreLookedUp(t *testing.T) {
	f := newFixture(t, nil, map[string][]string{"x.wild.example": {publicAddr}, "evil.example": {publicAddr}}, nil, "a.example:22", "*.wild.example")
	r := f.router(sandboxnet.Peer{Names: []string{"one", "db"}, Number: 2, Live: true}, sandboxnet.Peer{Names: []string{"two", "db"}, Number: 3, Live: true},
		sandboxnet.Peer{Names: []string{"stopped.wild.example", "db"}, Number: 4})
	const a, mapped = dnsmessage.TypeA, `Success 198\.19\.\d+\.\d+`
	for _, c := range []struct {
		name string
		kind dnsmessage.Type
		want string
	}{
		{"A.example", a, mapped}, {"a.example", dnsmessage.TypeAAAA, "Success"}, {"a.example", dnsmessage.TypeTXT, "Success"},
		{"x.wild.example", a, mapped}, {"missing.wild.example", a, "NameError"}, {"wild.example", a, "NameError"}, {"a b.wild.example", a, "NameError"},
		{"evil.example", a, "NameError"}, {"evil.example", dnsmessage.TypeTXT, "NameError"}, {"secret.a.example", a, "NameError"},
		{"DB", a, "Success 172.27.83.2 172.27.83.3"}, {"stopped.wild.example", a, "NameError"}, {"app.localhost", a, "Success 127.0.0.1"},
		{"3.83.27.172.in-addr.arpa", dnsmessage.TypePTR, "Success two."}, {"7.2.0.192.in-addr.arpa", dnsmessage.TypePTR, "NameError"},
	} {
		if got := lookUp(t, r, c.name, c.kind); !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
			t.Errorf("%s %s: got %q, want %q", c.name, c.kind, got, c.want)
		}
	}
	f.Update("ex_1", &Policy{Allow: mustRules(t, "a.example")})
	for _, name := range []string{"x.wild.example", "y.wild.example"} {
		if got := lookUp(t, r, name, a); got != "NameError" {
			t.Errorf("%s after a change of the filter: %s", name, got)
		}
	}
	if got := strings.Join(f.names.asked, " "); got != "x.wild.example. missing.wild.example." {
		t.Errorf("the host's resolver was asked for %s", got)
	}
}

func TestNamesKeepTheirAddresses(t *testing.T) {
	dir := t.TempDir()
	table := loadNames(dir)
	kept := table.address("kept.example")
	for i := range 2*maxNames + 100 {
		table.address(fmt.Sprintf("n%d.example", i))
		if table.name(kept) != "kept.example" {
			t.Fatal("a name in use lost its address")
		}
	}
	later := loadNames(dir)
	if len(table.byAddress) != maxNames || later.lines > maxNames+101 {
		t.Errorf("%d addresses in memory, and %d in the file", len(table.byAddress), later.lines)
	}
	for name, m := range table.byName {
		if later.name(m.address) != name || later.address(name) != m.address {
			t.Fatalf("%s is not %s after a restart", name, m.address)
		}
	}
	if got := loadNames(filepath.Join(dir, "unwritable")).address("kept.example"); got != kept {
		t.Errorf("without a file: got %s, want %s", got, kept)
	}
}

func FuzzRouterInput(f *testing.F) {
	f.Add(dnsQuery(f, "a.example", dnsmessage.TypeA))
	f.Add(dnsQuery(f, "1.0.19.198.in-addr.arpa", dnsmessage.TypePTR))
	f.Add([]byte("GET /x HTTP/1.1\r\nHost: a.example\r\n\r\n"))
	g := newFixture(f, nil, nil, nil, "a.example")
	f.Fuzz(func(t *testing.T, data []byte) {
		if response := g.router().respond(data); len(response) > 512 || len(g.names.asked) > 0 {
			t.Errorf("a response of %d bytes, after lookups of %v", len(response), g.names.asked)
		}
		server := target{host: "a.example", port: portHTTP}
		if q, err := readRequestTo(bufio.NewReader(bytes.NewReader(data)), &server); err == nil && (q.target != server || q.tunnel) {
			t.Errorf("accepted %+v", q)
		}
	})
}

package egress

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
)

// Sites name their mirrors in /etc/hosts, which complete names must find too.
func TestNamesOfTheHostsFile(t *testing.T) {
	b, err := os.ReadFile("/etc/hosts")
	if err != nil || !regexp.MustCompile(`(?m)^127\.0\.0\.1\s.*\blocalhost\b`).Match(b) {
		t.Skipf("/etc/hosts does not name localhost (%v)", err)
	}
	r, queries := offlineResolver()
	found, err := r.LookupNetIP(t.Context(), "ip", "localhost.")
	if err != nil || queries.Load() != 0 || !slices.ContainsFunc(found, func(a netip.Addr) bool { return a.Unmap() == netip.AddrFrom4([4]byte{127, 0, 0, 1}) }) {
		t.Errorf("%v, %v", found, err)
	}
}

// offlineResolver is the host's resolver with name servers that only count queries.
func offlineResolver() (hostResolver, *atomic.Int32) {
	r, queries := newHostResolver(), new(atomic.Int32)
	r.servers = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		queries.Add(1)
		return nil, errNoServers
	}}
	return r, queries
}

// The first lookup cannot reach a name server. Names that are not in the file go to the second.
func TestOnlyTheFileIsAskedFirst(t *testing.T) {
	r, queries := offlineResolver()
	if !r.file.PreferGo || r.file.Dial == nil {
		t.Fatal("the first lookup uses the host's name servers")
	}
	if _, err := r.file.Dial(t.Context(), "tcp", web(t, hello)); !errors.Is(err, errNoServers) {
		t.Fatalf("the first lookup can dial: %v", err)
	}
	if found, err := r.LookupNetIP(t.Context(), "ip", "no-such-name.example."); err == nil || queries.Load() == 0 {
		t.Errorf("found %v after %d queries", found, queries.Load())
	}
}

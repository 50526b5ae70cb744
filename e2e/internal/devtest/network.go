package devtest

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

const HostPolicy = "network: {policies: {fabric: {host: true, interface: lo}}}\n"

// GetDirectly is a shell command that gets the page without a proxy.
func GetDirectly(address string) string {
	return fmt.Sprintf(`exec 3<>/dev/tcp/%s; printf 'GET / HTTP/1.0\r\n\r\n' >&3; tail -1 <&3`, strings.Replace(address, ":", "/", 1))
}

// Page serves a page at an address of the loopback network that no_proxy does
// not name, so that tools ask the gateway for it.
func Page(t *testing.T) (address string) {
	t.Helper()
	return ServePage(t, "127.0.0.2:0")
}

func ServePage(t *testing.T, at string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the page\n") })}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	return l.Addr().String()
}

// NewNetworkDev starts skerry dev with the policies web (by token) and docs
// (public), which allow the page alone.
func NewNetworkDev(t *testing.T, address string) *Dev {
	t.Helper()
	file := WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), fmt.Sprintf(
		"network: {policies: {web: {allow: [%q]}, docs: {allow: [%q], public: true}}}\n", address, address))
	return NewWith(t, []string{"--runner-config", file})
}

// Fetch is a shell command that gets the page through the proxy, with bash alone.
func Fetch(address string) string {
	return fmt.Sprintf(`f() { exec 3<>/dev/tcp/127.0.0.1/3128 && printf 'GET http://%s/ HTTP/1.1\r\nHost: %s\r\n\r\n' >&3 && tail -1 <&3; }; f`, address, address)
}

func (d *Dev) EgressEntries(pattern string) []string {
	matches, err := filepath.Glob(filepath.Join(d.Dir, "data", "runner", "egress", pattern))
	if err != nil {
		d.T.Fatal(err)
	}
	return matches
}

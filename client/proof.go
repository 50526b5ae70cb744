package client

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"skerry.internal/internal/base/serverproof"
)

// requireProof makes each connection to a plain endpoint check its server. TLS checks the other endpoints.
func requireProof(t *http.Transport, cfg Config) (err error) {
	if !strings.Contains(strings.ToLower(cfg.Endpoint), "http://") {
		return nil
	}
	dial := serverproof.Dial(t.DialContext)
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	var proved serverproof.Dial
	switch {
	case cfg.ServerCert != "":
		if proved, err = serverproof.Pinned(dial, cfg.ServerCert); err != nil {
			return err
		}
		t.Proxy = nil // it would get the request without TLS
	case cfg.savedBy.known:
		proved = serverproof.OwnedBy(dial, os.Geteuid(), 0, cfg.savedBy.uid)
	default:
		return nil
	}
	secure := secureAddresses(cfg.Endpoint)
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if secure[address] {
			return dial(ctx, network, address)
		}
		return proved(ctx, network, address)
	}
	return nil
}

// secureAddresses returns the HOST:PORT of the https endpoints in a list.
func secureAddresses(endpoints string) map[string]bool {
	secure := map[string]bool{}
	for _, text := range splitEndpoints(endpoints) {
		if u, err := url.Parse(text); err == nil && u.Scheme == "https" {
			secure[net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))] = true
		}
	}
	return secure
}

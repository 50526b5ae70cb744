package imagestore

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

const (
	maxTokenBytes = 128 << 10
	maxRedirects  = 10
)

// tokenGuard sends the requests for tokens. A registry names their host, which must not be
// just any service of the runner's network.
type tokenGuard struct {
	next http.RoundTripper
	// host is the registry's key in the configuration.
	host     string
	registry *url.URL
	trusted  []string
}

// client keeps credentials from following a redirect to another origin.
func (g tokenGuard) client() *http.Client {
	return &http.Client{Transport: g, CheckRedirect: func(req *http.Request, via []*http.Request) error {
		left := slices.ContainsFunc(via, func(r *http.Request) bool { return originOf(r.URL) != originOf(req.URL) })
		switch {
		case len(via) >= maxRedirects:
			return errors.New("too many redirects")
		case left && req.Method == http.MethodPost:
			return errors.New("it redirects the credentials to another host")
		case left:
			req.Header.Del("Authorization")
		}
		return nil
	}}
}

// RoundTrip returns a *statusError for a failure.
func (g tokenGuard) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := g.check(req.Context(), req.URL); err != nil {
		return nil, err
	}
	res, err := g.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode >= http.StatusBadRequest {
		defer res.Body.Close()
		return nil, statusOf(res)
	}
	res.Body = http.MaxBytesReader(nil, res.Body, maxTokenBytes)
	return res, nil
}

func (g tokenGuard) check(ctx context.Context, service *url.URL) error {
	if service.Scheme == "http" && g.registry.Scheme == "https" {
		return problem.New(connect.CodeFailedPrecondition, problem.UpstreamFailed, "ask the registry's operator to give the token service an HTTPS address",
			"the registry %s uses TLS, but its token service %.100q does not", g.host, service.Host)
	}
	matches := func(host string) bool {
		return addressOf(&url.URL{Scheme: service.Scheme, Host: host}) == addressOf(service)
	}
	if strings.EqualFold(service.Hostname(), g.registry.Hostname()) || slices.ContainsFunc(g.trusted, matches) {
		return nil
	}
	addresses, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", service.Hostname()) // perhaps only a proxy can resolve it
	if !slices.ContainsFunc(addresses, isPrivate) {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.UpstreamFailed, "ask the operator to add that host to images.registries."+g.host+".token_hosts",
		"the registry %s uses the token service %.100q, which has a private address and is not trusted", g.host, service.Host)
}

// sharedAddresses are those of carrier-grade NAT.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

func isPrivate(a netip.Addr) bool {
	a = a.Unmap()
	return !a.IsGlobalUnicast() || a.IsPrivate() || sharedAddresses.Contains(a)
}

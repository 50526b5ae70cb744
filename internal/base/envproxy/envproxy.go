// Package envproxy decides which connections use the proxy in HTTPS_PROXY or HTTP_PROXY.
//
// Connections follow those variables and NO_PROXY, except where a site's proxy cannot be meant:
//
//   - this host: loopback, its hostname, and the addresses of its interfaces
//   - in a Kubernetes pod: the names of the cluster's Services
//
// The Python client has the same rule in _proxy.py.
package envproxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
)

// Func has the type of http.Transport.Proxy.
type Func = func(*http.Request) (*url.URL, error)

// Default applies the rule to the process's environment.
var Default = ExceptLocal(http.ProxyFromEnvironment)

// ForURL is Default for callers that have no request.
func ForURL(target *url.URL) (*url.URL, error) { return Default(&http.Request{URL: target}) }

// ExceptLocal adds the rule's exceptions to choose, which may be nil.
func ExceptLocal(choose Func) Func {
	if choose == nil {
		return nil
	}
	return func(r *http.Request) (*url.URL, error) {
		proxy, err := choose(r)
		if proxy != nil && isLocal(r.URL.Hostname()) {
			return nil, nil
		}
		return proxy, err
	}
}

func isLocal(host string) bool {
	if ip := net.ParseIP(host); ip != nil {
		return isOwnAddress(ip)
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	hostname, _ := os.Hostname() // without it, no name is this host's
	inPod := os.Getenv("KUBERNETES_SERVICE_HOST") != ""
	isService := strings.HasSuffix(strings.TrimSuffix(host, ".cluster.local"), ".svc")
	return strings.EqualFold(host, hostname) || (inPod && isService)
}

func isOwnAddress(ip net.IP) bool {
	own, _ := net.InterfaceAddrs() // without them, NO_PROXY still applies
	return ip.IsUnspecified() || slices.ContainsFunc(own, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// ExplainRefusal is for http.Transport.OnProxyConnectResponse. Go's own error has only the status text, such as "Forbidden".
func ExplainRefusal(_ context.Context, proxy *url.URL, connect *http.Request, res *http.Response) error {
	if res.StatusCode == http.StatusOK {
		return nil
	}
	host := (&url.URL{Host: connect.Host}).Hostname()
	return fmt.Errorf("the proxy %s returned %d %s; to connect directly, add %s to NO_PROXY", proxy.Host, res.StatusCode, http.StatusText(res.StatusCode), host)
}

// Package endpoint completes coordinator addresses that lack a scheme.
package endpoint

import (
	"net"
	"net/url"
	"strings"
)

const defaultPort = "7420"

// Complete turns HOST or HOST:PORT into an https URL. A loopback host gets http,
// which skerry dev serves, unless tls is set. The caller validates the result.
func Complete(text string, tls bool) string {
	if strings.Contains(text, ":/") {
		return text
	}
	text = strings.TrimRight(strings.TrimSpace(text), "/")
	if net.ParseIP(text) != nil {
		text = net.JoinHostPort(text, defaultPort)
	}
	u, err := url.Parse("https://" + text)
	if err != nil || u.Hostname() == "" || u.Host != text {
		return text
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), defaultPort)
	}
	if !tls && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
		u.Scheme = "http"
	}
	return u.String()
}

// CompleteAll applies Complete to a copy of list.
func CompleteAll(list []string, tls bool) []string {
	var out []string
	for _, text := range list {
		out = append(out, Complete(text, tls))
	}
	return out
}

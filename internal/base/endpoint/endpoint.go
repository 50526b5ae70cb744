// Package endpoint completes coordinator addresses that lack a scheme.
package endpoint

import (
	"encoding/json"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
)

const defaultPort = "7420"

// MembersFile is a JSON list of all members' endpoints, in the data directory of each
// coordinator of a cluster.
const MembersFile = "coordinators.json"

// Listed returns the https endpoints in a file like MembersFile. A file that cannot be read has none.
func Listed(file string) (members []string) {
	if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &members) != nil {
		return nil
	}
	return slices.DeleteFunc(members, func(member string) bool { return !strings.HasPrefix(member, "https://") })
}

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
	if !tls && loopback(u) {
		u.Scheme = "http"
	}
	return u.String()
}

func loopback(u *url.URL) bool {
	return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}

// OnLoopback reports whether a URL's host is a loopback address.
func OnLoopback(text string) bool {
	u, err := url.Parse(text)
	return err == nil && loopback(u)
}

// Local reports whether u has no TLS and is on this host, as that of skerry dev.
func Local(u *url.URL) bool { return u.Scheme == "http" && loopback(u) }

// LocalError marks a failure to reach a Local endpoint.
type LocalError struct{ Err error }

// Error implements error.
func (e LocalError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e LocalError) Unwrap() error { return e.Err }

// CompleteAll applies Complete to a copy of list.
func CompleteAll(list []string, tls bool) []string {
	var out []string
	for _, text := range list {
		out = append(out, Complete(text, tls))
	}
	return out
}

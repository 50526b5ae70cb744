package gateway

import (
	"net"
	"net/http"
	"net/netip"
)

// headerAddress has the caller's IP address in a call that a follower passes on.
const headerAddress = "Skerry-Peer-Address"

// CallerAddress returns the IP address of a caller. Only a coordinator may report another's.
func CallerAddress(r *http.Request) string {
	if reported := r.Header.Get(headerAddress); reported != "" && forwarded(r) {
		if address, err := netip.ParseAddr(reported); err == nil {
			return address.WithZone("").String()
		}
	}
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	return host
}

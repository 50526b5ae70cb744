package runnerd

import (
	"fmt"
	"net"

	"skerry.internal/config"
)

// Peer says where other runners read this one's store directly. They and it
// show certificates of the cluster.
type Peer struct {
	// Address (host:port) for direct transfers to other runners, over mutual TLS. If empty, a coordinator relays them.
	Listen string `yaml:"listen"`
	// Address at which other runners reach this one. Empty means peer.listen.
	Advertise string `yaml:"advertise"`
}

// Transfers bounds what other workspaces and runners may cost this one.
type Transfers struct {
	// Maximum number of concurrent incoming transfers. Others wait.
	MaxRunning int `yaml:"max_running"`
	// Maximum bytes per second in each direction. 0 means unlimited.
	Bandwidth config.Bytes `yaml:"bandwidth"`
}

// advertised is what others are told; empty: nothing.
func (p Peer) advertised() string {
	if p.Listen == "" || p.Advertise != "" {
		return p.Advertise
	}
	return p.Listen
}

func (p Peer) validate() error {
	if p.Listen == "" {
		if p.Advertise != "" {
			return &config.FieldError{Field: "peer.advertise", Problem: "is set, but nothing listens", Remedy: "set peer.listen too"}
		}
		return nil
	}
	host, _, err := net.SplitHostPort(p.Listen)
	if err != nil {
		return &config.FieldError{Field: "peer.listen", Problem: "is not a host:port", Remedy: "write for example 10.0.0.7:7430"}
	}
	there, port, err := net.SplitHostPort(p.advertised())
	if err != nil || port == "0" {
		return &config.FieldError{Field: "peer.advertise", Problem: "is not a host:port", Remedy: "write the address at which other runners reach this one"}
	}
	ip := net.ParseIP(there)
	if there == "" || (ip != nil && ip.IsUnspecified()) {
		return &config.FieldError{Field: "peer.advertise", Problem: fmt.Sprintf("would advertise %q", p.advertised()),
			Remedy: "write the address at which other runners reach this one"}
	}
	if isLoopback(there) && !isLoopback(host) {
		return &config.FieldError{Field: "peer.advertise", Problem: "is a loopback address, which means another host at each runner",
			Remedy: "write the address at which other runners reach this one"}
	}
	return nil
}

func isLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

func (t Transfers) validate() error {
	if t.MaxRunning <= 0 {
		return &config.FieldError{Field: "transfers.max_running", Problem: "must be over 0", Remedy: "use the default, 4"}
	}
	return nil
}

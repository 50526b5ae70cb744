package personal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"skerry.internal/internal/base/endpoint"
)

// New ports are below the range from which Linux gives ports to outgoing connections.
const firstPort, ports = 20000, 12000

// address chooses the coordinator's URL and listen address. It keeps the old port if that is free.
func (c *Cluster) address(ctx context.Context, given, old string) (advertise, listen string, _ error) {
	hostname, err := os.Hostname()
	if err != nil {
		return "", "", err
	}
	oldHost, oldPort := splitAddress(old)
	host, port := splitAddress(cmp.Or(given, c.state.Advertised[hostname]))
	running, candidates := c.runs(c.coordinator()), []string{host}
	switch {
	case host != "":
	case running && oldHost != "":
		candidates[0] = oldHost
	case c.state.Slurm:
		candidates = append([]string{strings.ToLower(hostname)}, ownAddresses()...)
	default:
		candidates[0] = "127.0.0.1"
	}
	for _, host = range candidates {
		if err = probe(ctx, host, "0"); err == nil {
			break
		}
	}
	usable := func(port string) error {
		if port == oldPort && running {
			return nil
		}
		return probe(ctx, host, port)
	}
	if err == nil && port != "" {
		err = usable(port)
	} else if err == nil {
		port, err = choosePort(oldPort, usable)
	}
	if err != nil {
		return "", "", fmt.Errorf("%w; give --advertise HOST[:PORT] with an address of this host and a free port", err)
	}
	return "https://" + net.JoinHostPort(host, port), listenAddress(host, port), nil
}

// ownAddresses serve if the host's name does not lead to it.
func ownAddresses() (hosts []string) {
	all, _ := net.InterfaceAddrs() // the name may do
	for _, address := range all {
		if n, ok := address.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			hosts = append(hosts, n.IP.String())
		}
	}
	return hosts
}

// withAlternatives adds the coordinator's URL at each of its host's addresses, for
// compute nodes that cannot resolve the host's name or reach its network.
func withAlternatives(advertise string, addresses []string) []string {
	endpoints := []string{advertise}
	if endpoint.OnLoopback(advertise) { // it listens nowhere else
		return endpoints
	}
	_, port := splitAddress(advertise)
	for _, address := range addresses {
		endpoints = union(endpoints, "https://"+net.JoinHostPort(address, port))
	}
	return endpoints
}

// advertised returns the URL of the cluster in dir without its alternatives, or "" if it is down.
func advertised(dir string) string {
	return cmp.Or(endpoint.Listed(filepath.Join(dir, endpoint.MembersFile))...)
}

func listenAddress(host, port string) string {
	if address := net.JoinHostPort(host, port); endpoint.OnLoopback("https://" + address) {
		return address
	}
	return ":" + port
}

func splitAddress(text string) (host, port string) {
	text = strings.TrimSuffix(strings.TrimPrefix(text, "https://"), "/")
	if host, port, err := net.SplitHostPort(text); err == nil {
		return host, strings.TrimLeft(port, "0")
	}
	return strings.Trim(text, "[]"), ""
}

func choosePort(port string, usable func(string) error) (_ string, err error) {
	for range 100 {
		port = cmp.Or(port, strconv.Itoa(firstPort+rand.IntN(ports)))
		if err = usable(port); !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
		port = ""
	}
	return port, err
}

// probe checks that a port is free, and that host leads to it.
func probe(ctx context.Context, host, port string) error {
	ln, err := net.Listen("tcp", listenAddress(host, port))
	if err != nil {
		return err
	}
	defer func() { _ = ln.Close() }()
	_, port = splitAddress(ln.Addr().String())
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return err
	}
	return conn.Close()
}

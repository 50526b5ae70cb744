package personal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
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
	host, port := splitAddress(given)
	switch {
	case host != "":
	case oldHost != "" && hostname == c.state.Host:
		host = oldHost
	case c.state.Slurm:
		host = strings.ToLower(hostname)
	default:
		host = "127.0.0.1"
	}
	if _, err := net.DefaultResolver.LookupHost(ctx, host); err != nil {
		return "", "", fmt.Errorf("%w; add --advertise with an address at which the compute nodes reach this host", err)
	}
	var bind string
	if endpoint.OnLoopback("https://" + net.JoinHostPort(host, "1")) {
		bind = host
	}
	usable := func(port string) error {
		if port == oldPort && c.runs(c.coordinator()) {
			return nil
		}
		return probe(ctx, host, bind, port)
	}
	if port != "" {
		err = usable(port)
	} else {
		port, err = choosePort(oldPort, usable)
	}
	if err != nil {
		return "", "", fmt.Errorf("%w; give --advertise HOST:PORT with an address of this host and a free port", err)
	}
	return "https://" + net.JoinHostPort(host, port), net.JoinHostPort(bind, port), nil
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
func probe(ctx context.Context, host, bind, port string) error {
	ln, err := net.Listen("tcp", net.JoinHostPort(bind, port))
	if err != nil {
		return err
	}
	defer func() { _ = ln.Close() }()
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return err
	}
	return conn.Close()
}

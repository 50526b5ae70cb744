package outage

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/lease"
)

const (
	// proxyPatience is how long a request to the proxy waits.
	proxyPatience = 10 * time.Second
	// promptly is the time in which a client closes its side if it has nothing more to send. A later close gives up.
	promptly = 300 * time.Millisecond
)

// GatewayDown is the proxy's response when the daemon has not returned in time.
const GatewayDown = "HTTP/1.1 503 Skerry egress gateway is not running\r\nContent-Type: text/plain\r\nRetry-After: 10\r\nConnection: close\r\n\r\n" +
	"The runner's egress gateway does not respond: its daemon is restarting. Try again in some seconds.\n"

// leaseWaits is the lease.Reply that says what a caller waits for.
const leaseWaits = `{"waiting":"the runner's daemon"}`

// connection waits for the daemon. Its data stay unread.
type connection struct {
	kind  Kind
	fd    int
	began time.Time
	// halfClosed is set if the client has sent its request and promptly closed its side.
	halfClosed bool
}

func newConnection(kind Kind, fd int) *connection {
	if kind == Lease {
		_ = unix.Sendmsg(fd, []byte(leaseWaits), nil, nil, unix.MSG_NOSIGNAL) // check notices a caller that has left
	}
	return &connection{kind: kind, fd: fd, began: time.Now()}
}

type state int

const (
	waits state = iota
	failed
	// withdrawn is a probe of the port, which has made no request.
	withdrawn
)

func (c *connection) check() state {
	polled := []unix.PollFd{{Fd: int32(c.fd), Events: unix.POLLRDHUP}}
	_, _ = unix.Poll(polled, 0) // after an error, the next check decides
	events, waited := polled[0].Revents, time.Since(c.began)
	closed := events&unix.POLLRDHUP != 0
	switch {
	case events != 0 && waited < promptly && c.kind != Lease && c.kind != HostPort && c.peek() == "":
		return withdrawn
	case events&(unix.POLLHUP|unix.POLLERR) != 0:
		return failed
	case closed && waited < promptly:
		c.halfClosed = true
	case closed && !c.halfClosed:
		return failed
	case waited > proxyPatience && (c.kind == Proxy || c.halfClosed):
		return failed
	}
	return waits
}

func (c *connection) peek() string {
	buf := make([]byte, 512)
	n, _, _ := unix.Recvfrom(c.fd, buf, unix.MSG_PEEK|unix.MSG_DONTWAIT)
	return string(buf[:max(n, 0)])
}

// describe returns "" if the daemon would not have served it either. It also does for a lease's proxy,
// which keeps trying, and whose caller has a connection of its own.
func (c *connection) describe(allowed hosts) string {
	switch c.kind {
	case Lease:
		if q, err := lease.ParseRequest([]byte(c.peek())); err == nil && q.Stage == lease.Fetch {
			return ""
		}
		return "a call of skerry-lease"
	case Direct:
		return "a direct connection"
	case HostPort:
		return "a connection to a host port"
	}
	request := c.peek()
	if host := proxyHost(request); request == "" || len(allowed) == 0 || host != "" && !allowed.include(host) {
		return ""
	}
	return "a request through the proxy"
}

// proxyHost returns the name in the first line of a request to a proxy, or "" if that has no plain name.
func proxyHost(request string) string {
	parts := strings.SplitN(request, " ", 3)
	if len(parts) < 3 {
		return ""
	}
	authority, _, _ := strings.Cut(strings.TrimPrefix(parts[1], "http://"), "/")
	host, _, _ := strings.Cut(strings.ToLower(authority), ":")
	if _, err := netip.ParseAddr(host); err == nil || !isPlain(host) {
		return ""
	}
	return strings.TrimSuffix(host, ".")
}

func isPlain(name string) bool {
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
}

// refuse ends the connection.
func (c *connection) refuse() {
	if c.kind == Proxy {
		_, _ = unix.Read(c.fd, make([]byte, 64<<10)) // a close with unread data would reset it
		_ = unix.Sendmsg(c.fd, []byte(GatewayDown), nil, nil, unix.MSG_NOSIGNAL)
	}
	c.close()
}

func (c *connection) close() { _ = unix.Close(c.fd) }

// hosts are the patterns of Presence.Allow.
type hosts []string

// include takes no name of one label for a public one.
func (h hosts) include(name string) bool {
	return slices.ContainsFunc(h, func(pattern string) bool {
		suffix, wild := strings.CutPrefix(pattern, "*")
		return pattern == name || wild && strings.Contains(name, ".") && strings.HasSuffix(name, suffix)
	})
}

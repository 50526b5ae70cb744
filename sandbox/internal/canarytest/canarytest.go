// Package canarytest proves network isolation against listeners that the test
// owns on the host's loopback. It sends nothing to any other address.
package canarytest

import (
	"crypto/rand"
	"errors"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// probe contacts each NETWORK=ADDRESS argument and prints the outcome.
const probe = `
import errno, socket, sys
for target in sys.argv[1:]:
    network, address = target.split("=")
    family = {"unix": socket.AF_UNIX, "tcp6": socket.AF_INET6}.get(network, socket.AF_INET)
    host, _, port = address.rpartition(":")
    with socket.socket(family, socket.SOCK_DGRAM if network == "udp4" else socket.SOCK_STREAM) as s:
        try:
            s.connect("\0" + address[1:] if network == "unix" else (host.strip("[]"), int(port)))
            s.send(b"x")
            print(network, "sent")
        except OSError as e:
            print(network, errno.errorcode[e.errno])
`

// canary is a socket that nobody accepts or reads from, so any contact leaves it readable.
type canary struct {
	network, address string
	conn             syscall.Conn
}

// RequireIsolated passes a probe to run, which executes it in a sandbox and returns
// its stdout. No listener may see that probe. As a positive control, every
// listener must then see the same probe from outside the sandbox.
func RequireIsolated(t *testing.T, run func(argv ...string) string) {
	t.Helper()
	canaries := listen(t)
	argv := []string{"/usr/bin/python3", "-c", probe}
	for _, c := range canaries {
		argv = append(argv, c.network+"="+c.address)
	}
	inside := run(argv...)
	for _, c := range canaries {
		want := c.network + " ECONNREFUSED\n"
		if c.network == "udp4" {
			want = "udp4 sent\n" // to the sandbox's own loopback
		}
		if seen := c.contacted(t, 0); seen || !strings.Contains(inside, want) {
			t.Errorf("%s %s: reached from the sandbox: %t; the probe printed %q, want %q", c.network, c.address, seen, inside, want)
		}
	}
	outside, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	for _, c := range canaries {
		if err != nil || !c.contacted(t, 30_000) {
			t.Fatalf("control: %s %s is unreachable from the host: %v\n%s", c.network, c.address, err, outside)
		}
	}
}

func listen(t *testing.T) []canary {
	t.Helper()
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = udp.Close() })
	canaries := []canary{{"udp4", udp.LocalAddr().String(), udp}}
	for network, address := range map[string]string{"tcp4": "127.0.0.1:0", "tcp6": "[::1]:0", "unix": "@skerry-canary-" + rand.Text()} {
		l, err := net.Listen(network, address)
		if err != nil && network == "tcp6" {
			t.Logf("the host has no IPv6 loopback: %v", err)
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		canaries = append(canaries, canary{network, l.Addr().String(), l.(syscall.Conn)})
	}
	return canaries
}

func (c canary) contacted(t *testing.T, waitMillis int) bool {
	t.Helper()
	raw, err := c.conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	ready := 0
	poll := func(fd uintptr) {
		for again := true; again; again = errors.Is(err, unix.EINTR) {
			ready, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, waitMillis)
		}
	}
	if controlErr := raw.Control(poll); controlErr != nil || err != nil {
		t.Fatal(controlErr, err)
	}
	return ready > 0
}

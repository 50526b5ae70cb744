package sandboxinit

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestForwardedConnectionsDoNotDelaySmallWrites(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := listenForward(&wire.Forward{})
	check(err)
	defer f.listener.Close()
	listener, err := net.FileListener(f.listener)
	check(err)
	defer listener.Close()
	client, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", listener.Addr().String())
	check(err)
	defer client.Close()
	raw, err := f.listener.SyscallConn()
	check(err)
	fd, err := accept(raw)
	check(err)
	defer unix.Close(fd)
	if on, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY); on == 0 {
		t.Errorf("TCP_NODELAY is off: %v", err)
	}
}

package supervisor

import (
	"context"
	"errors"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
)

// listenAsShim returns a handle whose shim is the listener.
func listenAsShim(t *testing.T) (*Handle, *net.UnixListener) {
	t.Chdir(t.TempDir()) // a socket's path must be short
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: execdir.SockFile})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return &Handle{dir: "."}, l
}

// On a busy host, what a cancellation starts can run after the call has closed its socket. With one
// CPU and a request that fails without blocking, it does so here.
func TestCancelledRequestLeavesOtherSocketsAlone(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	h, _ := listenAsShim(t)
	tooLarge := strings.Repeat("x", 8<<20)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 20 {
			runtime.Gosched() // starts a new time slice
			if _, err := h.ask(ctx, tooLarge); !errors.Is(err, context.Canceled) {
				t.Fatal(err)
			}
			pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0) // reuses the descriptor
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			err = unix.Send(pair[0], []byte("x"), unix.MSG_NOSIGNAL)
			if err := errors.Join(err, unix.Close(pair[0]), unix.Close(pair[1])); err != nil {
				t.Fatalf("another socket: %v", err)
			}
		}
	})
}

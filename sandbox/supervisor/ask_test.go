package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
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

// A shim hangs up on a client that a busy host holds up. That does not mean that it has ended.
func TestRequestThatWasCutOffIsRepeated(t *testing.T) {
	h, l := listenAsShim(t)
	var shim sync.WaitGroup
	defer shim.Wait()
	defer l.Close()
	shim.Go(func() {
		for responds := false; ; responds = !responds {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			if responds {
				_, _ = conn.Read(make([]byte, 64))
				_ = json.NewEncoder(conn).Encode(wire.ConnectReply{Refusal: "heard"})
			}
			conn.Close()
		}
	})
	_, session := Instance{h}.Run(t.Context(), Command{}, 0, 0, 0)
	_, port := h.connect(t.Context(), 80)
	for _, err := range []error{session, port} {
		if err == nil || !strings.Contains(err.Error(), "heard") {
			t.Errorf("got %v, want the shim's response", err)
		}
	}
}

package devtest

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

// Gateway stands in for a trainer's server. It responds with "hello".
type Gateway struct {
	Port string
	// Streams counts the open responses to /stream, which end only with their connection.
	Streams atomic.Int32
}

// StartGateway listens on 127.0.0.1 until the test ends.
func StartGateway(t *testing.T) *Gateway {
	g := &Gateway{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/stream" {
			fmt.Fprintln(w, "hello")
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprintln(conn, "HTTP/1.0 200 OK\r\n\r\nhello") // only a reset shows that this is a part
		g.Streams.Add(1)
		defer g.Streams.Add(-1)
		io.Copy(io.Discard, conn)
	}))
	t.Cleanup(server.Close)
	_, g.Port, _ = net.SplitHostPort(server.Listener.Addr().String())
	return g
}

// AwaitStreams waits until n are open.
func (g *Gateway) AwaitStreams(t *testing.T, n int32) {
	t.Helper()
	waittest.Until(t, fmt.Sprint(n, " open streams"), func() bool { return g.Streams.Load() == n })
}

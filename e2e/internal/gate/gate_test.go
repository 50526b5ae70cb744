package gate_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/gate"
	"skerry.internal/internal/base/earlyresponse"
)

func TestAnEarlyRefusalPassesTheGate(t *testing.T) {
	refusal := strings.Repeat("no ", 3000)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			panic(err)
		}
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(refusal), refusal)
		_ = conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}))
	defer server.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate.Gate{Hook: func(*http.Request) error { return nil }}
	defer g.Serve(l, gate.Target{Address: server.Listener.Addr().String()})()
	client := &http.Client{Transport: earlyresponse.Keep(&http.Transport{DisableKeepAlives: true})}
	for range 20 { // the gate's write races with its read
		res, err := client.Post("http://"+l.Addr().String(), "application/octet-stream", rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(res.Body)
		res.Body.Close()
		if err != nil || string(got) != refusal {
			t.Fatalf("got %d bytes of the refusal, and %v", len(got), err)
		}
	}
}

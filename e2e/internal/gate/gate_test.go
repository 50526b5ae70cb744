package gate_test

import (
	"bufio"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"skerry.internal/e2e/internal/gate"
	"skerry.internal/internal/base/earlyresponse"
	"skerry.internal/internal/testkit/waittest"
)

// behindGate returns the address of a gate that holds no call. It closes the server after the test.
func behindGate(t *testing.T, server *httptest.Server) string {
	t.Cleanup(server.Close)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &gate.Gate{Hook: func(*http.Request) error { return nil }}
	t.Cleanup(g.Serve(l, gate.Target{Address: server.Listener.Addr().String()}))
	return l.Addr().String()
}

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
	address := behindGate(t, server)
	client := &http.Client{Transport: earlyresponse.Keep(&http.Transport{DisableKeepAlives: true})}
	for range 20 { // the gate's write races with its read
		res, err := client.Post("http://"+address, "application/octet-stream", rand.Reader)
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

func TestTheGateKeepsAConnectionOnlyIfItHasReadTheBody(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/early" {
			io.Copy(io.Discard, r.Body)
		}
	}))
	address := behindGate(t, server)
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(waittest.Deadline(t))
	responses := bufio.NewReader(conn)
	const head = "POST %s HTTP/1.1\r\nHost: gate\r\nContent-Length: 2\r\n\r\n"
	keeps := func(request string) bool {
		t.Helper()
		fmt.Fprint(conn, request)
		res, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatalf("%q: %v", request, err)
		}
		res.Body.Close()
		return !res.Close
	}
	whole := fmt.Sprintf(head, "/whole") + "{}"
	if !keeps(whole) {
		t.Fatal("an ordinary call has ended its connection")
	}
	if keeps(fmt.Sprintf(head, "/early")) {
		t.Error("the gate keeps a connection whose body it has not read; net/http can break it at the next call")
	}
}

func TestConcurrentHTTP2CallsPassTheGate(t *testing.T) {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.Copy(w, r.Body) }))
	server.Config.Protocols = protocols
	server.Start()
	address := behindGate(t, server)
	client := &http.Client{Transport: &http.Transport{Protocols: protocols}}
	echo := func() error {
		res, err := client.Post("http://"+address, "text/plain", strings.NewReader("hello"))
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if got, err := io.ReadAll(res.Body); err != nil || string(got) != "hello" {
			return fmt.Errorf("got %q, and %w", got, err)
		}
		return nil
	}
	var all sync.WaitGroup
	for range 32 {
		all.Go(func() {
			for range 30 { // the calls race for each new connection
				if err := echo(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

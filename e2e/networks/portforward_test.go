package networks

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// A web server in a sandbox without a network is reached: a large file comes
// whole, many connections at once do, and it ends as the server does.
func TestPortForward(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	// A burst would overflow the default backlog of 5.
	e := c.Start(t, `head -c 30000000 /dev/urandom > big; echo small > small; sha256sum < big; python3 -c 'import runpy, socketserver; socketserver.TCPServer.request_queue_size = 128; runpy.run_module("http.server", run_name="__main__")' --bind 127.0.0.1 8000 2>/dev/null & wait $! || true; echo server gone; sleep 300`, nil)
	d.Eventually("the checksum", func() bool { return c.Log(t, e.Id, "stdout") != "" })
	address, cmd, _ := d.ForwardTo(e.Id, "0:8000")
	fetch := func(path string) (string, error) {
		res, err := http.Get("http://" + address + "/" + path)
		if err != nil {
			return "", err
		}
		defer res.Body.Close()
		hash := sha256.New()
		_, err = io.Copy(hash, res.Body)
		return fmt.Sprintf("%x", hash.Sum(nil)), err
	}
	d.Eventually("the server answers", func() bool { _, err := fetch("small"); return err == nil })
	want := strings.Fields(c.Log(t, e.Id, "stdout"))[0]
	if got, err := fetch("big"); err != nil || got != want {
		t.Errorf("the large file has checksum %s, %v; want %s", got, err, want)
	}
	var all sync.WaitGroup
	small := fmt.Sprintf("%x", sha256.Sum256([]byte("small\n")))
	for range 200 {
		all.Go(func() {
			if got, err := fetch("small"); err != nil || got != small {
				t.Errorf("one of many: %s, %v", got, err)
			}
		})
		if time.Now().Nanosecond()%4 == 0 {
			all.Wait() // in bursts below the limit
		}
	}
	all.Wait()
	wrong, _, wrongSaid := d.ForwardTo(e.Id, "0:8001")
	if _, err := http.Get("http://" + wrong); err == nil {
		t.Error("a port where nothing listens answers")
	}
	d.Eventually("the reason", func() bool {
		return strings.Contains(wrongSaid.Text(), problem.PortClosed) || strings.Contains(wrongSaid.Text(), "nothing listens on port 8001")
	})
	d.Cancel(c, e.Id)
	if err := cmd.Wait(); err != nil {
		t.Errorf("port-forward after the execution's end: %v", err)
	}
}

const helloServer = `
import socket, threading
s = socket.socket(); s.bind(("127.0.0.1", 9000)); s.listen(128)
print("up", flush=True)
def serve(c):
    n = 0
    while True:
        b = c.recv(65536)
        if not b: break
        n += len(b)
    c.sendall(b"%d bytes" % n); c.close()
while True: threading.Thread(target=serve, args=(s.accept()[0],), daemon=True).start()
`

// The call itself: both directions end apart, limits and errors are typed, and
// the execution's end is the end.
//
//skerry:test quick
func TestPortForwardCall(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("forwarder")
	_, other := d.Agent("other")
	c.Write(t, "server.py", helloServer)
	e := c.Start(t, "python3 server.py", nil)
	d.Eventually("the server is up", func() bool { return c.Log(t, e.Id, "") == "up\n" })
	open := func(ctx context.Context, token, id string, port uint32) (*connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse], error) {
		s := d.Streams(token).PortForward(ctx)
		_ = s.Send(&skerryv1.PortForwardRequest{ExecutionId: id, Port: port})
		_, err := s.Receive()
		return s, err
	}
	s, err := open(t.Context(), token, e.Id, 9000)
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		if err := s.Send(&skerryv1.PortForwardRequest{Data: make([]byte, 50000)}); err != nil {
			t.Fatal(err)
		}
	}
	_ = s.Send(&skerryv1.PortForwardRequest{End: true})
	var said strings.Builder
	ended := false
	for {
		m, err := s.Receive()
		if err != nil {
			break
		}
		said.Write(m.Data)
		ended = ended || m.End
	}
	if said.String() != "5000000 bytes" || !ended {
		t.Errorf("the server said %q, its end was told: %v", said.String(), ended)
	}
	for name, tc := range map[string]struct {
		token, id string
		port      uint32
		reason    string
	}{
		"another agent's": {other, e.Id, 9000, problem.NotFound},
		"no such":         {token, e.Id[:len(e.Id)-6] + "000000", 9000, problem.NotFound},
		"no port":         {token, e.Id, 0, problem.InvalidArgument},
		"closed port":     {token, e.Id, 9001, problem.PortClosed},
	} {
		if _, err := open(t.Context(), tc.token, tc.id, tc.port); problem.Of(err).GetReason() != tc.reason {
			t.Errorf("%s: %v, want %s", name, err, tc.reason)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var held []*connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]
	for i := range 64 {
		s, err := open(ctx, token, e.Id, 9000)
		if err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
		held = append(held, s)
	}
	if _, err := open(ctx, token, e.Id, 9000); problem.Of(err).GetReason() != problem.LimitExceeded {
		t.Errorf("connection 65: %v", err)
	}
	cancel()
	for _, s := range held {
		_ = s.CloseRequest()
	}
	d.Eventually("connections that were closed are not counted", func() bool {
		s, err = open(t.Context(), token, e.Id, 9000)

		return err == nil
	})
	d.Cancel(c, e.Id)
	for err = nil; err == nil; { // the server's end, then the stream's
		_, err = s.Receive()
	}
	if _, err := open(t.Context(), token, e.Id, 9000); problem.Of(err).GetReason() != problem.NotRunning {
		t.Errorf("after the end: %v", err)
	}
}

type grpcOrConnect = rpc.ExecutionServiceClient

// grpcStreams calls like streams, by gRPC.
func grpcStreams(d *devtest.Dev, token string) grpcOrConnect {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	d.T.Cleanup(transport.CloseIdleConnections)
	return rpc.NewExecutionServiceClient(&http.Client{Transport: devtest.TLSBearer{Token: token, Next: transport}}, d.Ready.Endpoint, connect.WithGRPC())
}

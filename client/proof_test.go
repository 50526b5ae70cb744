package client

import (
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/serverproof"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// serveAsDev serves with a new identity, and returns its certificate.
func serveAsDev(t *testing.T, plain net.Listener, handler http.Handler) (server *http.Server, certificate string) {
	t.Helper()
	identity, err := serverproof.LoadIdentity(filepath.Join(t.TempDir(), "identity.pem"))
	if err != nil {
		t.Fatal(err)
	}
	server = &http.Server{Handler: handler, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(identity.Listener(plain)) }()
	t.Cleanup(func() { _ = server.Close() })
	return server, identity.Certificate()
}

func TestEachConnectionNeedsItsOwnProof(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, handler := skerryv1connect.NewExecutionServiceHandler(flakyLogs{})
	first, certificate := serveAsDev(t, plain, handler)
	c, err := New(Config{Endpoint: "http://" + plain.Addr().String(), Token: "x", ServerCert: certificate})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	forward := func() (string, error) {
		stream := c.Executions.PortForward(t.Context())
		defer stream.CloseResponse()
		_ = stream.CloseRequest()
		res, err := stream.Receive()
		return string(res.GetData()), err
	}
	call := func() error {
		_, err := c.Executions.GetExecution(t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{}))
		return err
	}
	if got, err := forward(); got != "Bearer x" {
		t.Fatalf("%q, %v", got, err)
	}
	if err := call(); connect.CodeOf(err) != connect.CodeUnimplemented {
		t.Fatal(err)
	}

	_ = first.Close()
	if plain, err = net.Listen("tcp", plain.Addr().String()); err != nil {
		t.Fatal(err)
	}
	serveAsDev(t, plain, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the next server got %s", r.URL) }))
	// The first attempts may meet the old connections.
	for range 2 {
		_, _ = forward()
		_ = call()
	}
	_, forwardErr := forward()
	for _, err := range []error{call(), forwardErr} {
		if !errors.As(err, new(*serverproof.Error)) {
			t.Errorf("got %v, want a refusal", err)
		}
	}
}

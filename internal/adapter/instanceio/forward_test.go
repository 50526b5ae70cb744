package instanceio

import (
	"context"
	"io"
	"net"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// talker is a port that sends without end. It reports whether each client has ended in order.
type talker struct {
	skerryv1connect.UnimplementedExecutionServiceHandler
	ended chan bool
}

func (s talker) PortForward(_ context.Context, stream *forwardHandlerStream) error {
	ended := make(chan bool)
	go func() {
		msg, err := stream.Receive()
		for err == nil && !msg.End {
			msg, err = stream.Receive()
		}
		ended <- err == nil
	}()
	for data := make([]byte, 1<<10); stream.Send(&skerryv1.PortForwardResponse{Data: data}) == nil; {
	}
	s.ended <- <-ended
	return nil
}

type forwardHandlerStream = connect.BidiStream[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

func TestALocalResetIsNoEndWhileTheServerSends(t *testing.T) {
	port := talker{ended: make(chan bool, 1)}
	_, handler := skerryv1connect.NewExecutionServiceHandler(port, connect.WithCompression("gzip", nil, nil))
	server := httptest.NewUnstartedServer(handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	api := skerryv1connect.NewExecutionServiceClient(server.Client(), server.URL)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
			Forward(t.Context(), api, "ex_1", 80, conn)
		}
	}()
	for i := range 100 {
		local, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
		if err == nil {
			_, err = io.CopyN(io.Discard, local, 8<<10)
		}
		if err != nil {
			t.Fatal(err)
		}
		local.SetLinger(0)
		local.Close()
		if waittest.Receive(t, "the connection's end", port.ended) {
			t.Errorf("connection %d has ended in order", i)
		}
	}
}

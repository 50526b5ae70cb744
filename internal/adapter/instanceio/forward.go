package instanceio

import (
	"context"
	"errors"
	"io"
	"net"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Forward joins a local connection to a port of an execution or instance. One that fails is reset, so
// that its client does not take a part for the whole.
func Forward(ctx context.Context, api skerryv1connect.ExecutionServiceClient, id string, port uint32, conn *net.TCPConn) (err error) {
	// Until both directions have ended, any end of this connection, also that of
	// this program, is a break.
	if err := conn.SetLinger(0); err != nil {
		return err
	}
	outer := ctx
	ctx, cancel := context.WithCancel(outer)
	stop := context.AfterFunc(outer, func() { _ = conn.Close() })
	defer stop()
	stream := api.PortForward(ctx)
	defer func() {
		if err == nil {
			_ = conn.SetLinger(-1)
		}
		_ = conn.Close()
		cancel() // first: closing reads the stream to its end
		_ = stream.CloseRequest()
		_ = stream.CloseResponse()
	}()
	if err := stream.Send(&skerryv1.PortForwardRequest{ExecutionId: id, Port: port}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if _, err := stream.Receive(); err != nil {
		return err
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		sendAll(stream, conn, func() { cancel(); _ = stream.CloseRequest() })
	}()
	err = receiveAll(stream, conn)
	_ = conn.CloseRead()
	cancel()
	_ = stream.CloseRequest()
	<-sent
	return err
}

type forwardStream = connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

// sendAll passes on what the local client sends, and its end.
func sendAll(stream *forwardStream, conn *net.TCPConn, broken func()) {
	buf := make([]byte, 32<<10)
	for {
		n, err := conn.Read(buf)
		if n > 0 && stream.Send(&skerryv1.PortForwardRequest{Data: buf[:n]}) != nil {
			_ = stream.CloseRequest() // else Receive might wait for ever
			return                    // it has the reason
		}
		if errors.Is(err, io.EOF) {
			_ = stream.Send(&skerryv1.PortForwardRequest{End: true})
			return
		}
		if err != nil {
			broken()
			return
		}
	}
}

// receiveAll passes on what the server says up to its end; only that is no error.
func receiveAll(stream *forwardStream, conn *net.TCPConn) error {
	for ended := false; ; {
		msg, err := stream.Receive()
		if errors.Is(err, io.EOF) && ended {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := conn.Write(msg.Data); err != nil {
			return nil //nolint:nilerr // the local client went away
		}
		if msg.End {
			ended = true
			_ = conn.CloseWrite()
		}
	}
}

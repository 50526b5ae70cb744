package instanceio

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/tcpend"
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
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	data := tcpend.New(conn)
	err = carry(ctx, api, id, port, data, data, conn.CloseWrite)
	if errors.Is(err, errNotTaken) { // the local client went away
		err = nil
	}
	if err == nil {
		_ = conn.SetLinger(-1)
	}
	_ = conn.Close()
	return err
}

// ForwardStreams is Forward for a pair of streams. It closes out after the server's last byte, and may leave a read of in waiting.
func ForwardStreams(ctx context.Context, api skerryv1connect.ExecutionServiceClient, id string, port uint32, in io.Reader, out io.WriteCloser) error {
	return carry(ctx, api, id, port, in, out, out.Close)
}

var errNotTaken = errors.New("cannot write the server's data")

func carry(ctx context.Context, api skerryv1connect.ExecutionServiceClient, id string, port uint32, in io.Reader, out io.Writer, closeOut func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	stream := api.PortForward(ctx)
	defer func() {
		cancel() // first: closing reads the stream to its end
		_ = stream.CloseRequest()
		_ = stream.CloseResponse()
	}()
	if err := stream.Send(&skerryv1.PortForwardRequest{ExecutionId: id, Port: port}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	// Without this, the transport waits for more to send.
	defer context.AfterFunc(ctx, func() { _ = stream.CloseRequest() })()
	if _, err := stream.Receive(); err != nil {
		return err
	}
	go sendAll(stream, in, cancel)
	return receiveAll(stream, out, closeOut)
}

type forwardStream = connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

// sendAll passes on what the local client sends, and its end.
func sendAll(stream *forwardStream, in io.Reader, broken func()) {
	buf := make([]byte, 32<<10)
	for {
		n, err := in.Read(buf)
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
func receiveAll(stream *forwardStream, out io.Writer, closeOut func() error) error {
	for ended := false; ; {
		msg, err := stream.Receive()
		if errors.Is(err, io.EOF) && ended {
			return nil
		}
		if err != nil {
			return err
		}
		if _, err := out.Write(msg.Data); err != nil {
			return fmt.Errorf("%w: %w", errNotTaken, err)
		}
		if msg.End {
			ended = true
			_ = closeOut()
		}
	}
}

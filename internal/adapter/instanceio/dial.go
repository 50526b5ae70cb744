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

// Dial connects to a port of an instance's loopback interface. The connection lasts until it is
// closed, and has no half-close.
func Dial(ctx context.Context, api skerryv1connect.ExecutionServiceClient, instance string, port uint32) (net.Conn, error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	stream := api.PortForward(life)
	err := stream.Send(&skerryv1.PortForwardRequest{ExecutionId: instance, Port: port})
	if err == nil || errors.Is(err, io.EOF) { // the response has the cause
		_, err = stream.Receive()
	}
	ours, theirs := net.Pipe()
	end := func() {
		cancel()
		_ = errors.Join(ours.Close(), stream.CloseRequest())
	}
	if err != nil {
		end()
		return nil, err
	}
	go func() {
		defer end()
		for buf := make([]byte, 64<<10); ; {
			n, err := ours.Read(buf)
			if err != nil {
				return
			}
			if stream.Send(&skerryv1.PortForwardRequest{Data: buf[:n]}) != nil {
				_, _ = io.Copy(io.Discard, ours) // the server may still be responding
				return
			}
		}
	}()
	go receive(stream, ours)
	return theirs, nil
}

func receive(stream *connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse], to net.Conn) {
	defer func() { _ = errors.Join(to.Close(), stream.CloseResponse()) }()
	for {
		msg, err := stream.Receive()
		if err == nil && len(msg.Data) > 0 {
			_, err = to.Write(msg.Data)
		}
		if err != nil || msg.End {
			return
		}
	}
}

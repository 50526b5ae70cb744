package routing

import (
	"context"
	"errors"
	"io"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type forwardStream = connect.BidiStream[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

// PortForward implements ExecutionServiceHandler.
func (s *ExecutionService) PortForward(ctx context.Context, stream *forwardStream) error {
	first, err := stream.Receive()
	if errors.Is(err, io.EOF) {
		return problem.Invalid("executionId", "name the execution and its port in the first message", "the stream is empty")
	}
	if err != nil {
		return err
	}
	var to Target
	if id := first.GetExecutionId(); strings.HasPrefix(id, string(ids.Instance)+"_") {
		to, err = InstanceRouter{s.Router}.Route(ctx, "executionId", id)
	} else {
		to, err = s.Executions.RouteOwnExecution(ctx, id)
	}
	if err != nil {
		return err
	}
	ctx, reset := context.WithCancel(ctx)
	out := to.Link.Executions.PortForward(ctx)
	defer func() {
		reset() // first: closing reads the runner's stream to its end
		_ = out.CloseRequest()
		_ = out.CloseResponse()
	}()
	to.address(ctx, out.RequestHeader())
	// It may outlive this call by a moment: it ends when the caller's stream does.
	go passOn(stream, out, first, reset)
	return passBack(ctx, to, stream, out)
}

type runnerStream = connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

// passOn copies to the runner what the caller sends. The end of the caller's
// stream, in order or not, is that of the runner's.
func passOn(in *forwardStream, out *runnerStream, msg *skerryv1.PortForwardRequest, reset func()) {
	// Without this the transport, which waits for more to send, would not notice
	// that the context has ended.
	defer func() { _ = out.CloseRequest() }()
	for {
		if out.Send(msg) != nil {
			return // the call has ended, or the runner has answered: Receive says why
		}
		var err error
		msg, err = in.Receive()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			reset()
			return
		}
	}
}

func passBack(ctx context.Context, to Target, in *forwardStream, out *runnerStream) error {
	for {
		msg, err := out.Receive()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return to.Failure(ctx, err, Reads)
		}
		if err := in.Send(msg); err != nil {
			return err
		}
	}
}

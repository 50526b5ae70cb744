package audit

import (
	"context"

	"connectrpc.com/connect"
)

// WrapUnary implements connect.Interceptor.
func (r *Recorder) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	if r.options.Disabled {
		return next
	}
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		c := r.begin(ctx, req.Spec().Procedure)
		c.received(req.Any())
		res, err := next(context.WithValue(ctx, callKey{}, c), req)
		if err != nil {
			c.end(nil, err)
			return nil, err
		}
		c.end(res.Any(), nil)
		return res, nil
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (r *Recorder) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	if r.options.Disabled {
		return next
	}
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		c := r.begin(ctx, conn.Spec().Procedure)
		err := next(ctx, observedConn{conn, c})
		c.end(nil, err)
		return err
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (r *Recorder) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

type observedConn struct {
	connect.StreamingHandlerConn
	call *call
}

// Receive implements connect.StreamingHandlerConn.
func (c observedConn) Receive(message any) error {
	err := c.StreamingHandlerConn.Receive(message)
	if err == nil {
		c.call.received(message)
	}
	return err
}

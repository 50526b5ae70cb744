package routing

import (
	"context"

	"connectrpc.com/connect"
)

// Download passes on a runner's stream for a call that only reads.
func Download[Req, Res any](ctx context.Context, to Target, msg *Req, out *connect.ServerStream[Res],
	open func(context.Context, *connect.Request[Req]) (*connect.ServerStreamForClient[Res], error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req := connect.NewRequest(msg)
	if err := to.prepare(ctx, req.Header(), msg); err != nil {
		return err
	}
	in, err := open(ctx, req)
	if err != nil {
		return to.Failure(ctx, err, Reads)
	}
	defer func() {
		cancel() // first: closing reads the runner's stream to its end
		_ = in.Close()
	}()
	for in.Receive() {
		if err := out.Send(in.Msg()); err != nil {
			return err
		}
	}
	switch err := in.Err(); {
	case lacksMethod(err):
		return TooOld(to.Link, "", "this download")
	case err != nil:
		return to.Failure(ctx, err, Reads)
	}
	return nil
}

// lacksMethod reports whether a call failed because the runner has no handler for it.
func lacksMethod(err error) bool {
	return connect.CodeOf(err) == connect.CodeUnimplemented && !connect.IsWireError(err)
}

package imagebuild

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
)

// call makes a repeatable call. A patient builder repeats it during an outage.
func call[Req, Res any](ctx context.Context, b *Builder, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), req *Req) (*connect.Response[Res], error) {
	return outlast(ctx, b, func() (*connect.Response[Res], error) { return method(ctx, connect.NewRequest(req)) })
}

func outlast[R any](ctx context.Context, b *Builder, attempt func() (R, error)) (res R, err error) {
	_, _ = instanceio.Retry(ctx, func(bool) (R, error) { // res and err have the last result
		if res, err = attempt(); b.Patient && instanceio.IsOutage(err) {
			return res, err
		}
		return res, nil
	})
	return res, err
}

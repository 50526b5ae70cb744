package imagebuild

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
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

// awaitImage waits for an image ID that is unknown while its only runner restarts. It leaves any failure to the next call.
func (b *Builder) awaitImage(ctx context.Context, id string) {
	// The unreachable runner may be another one that is dead, so this waits only as long as a restart takes.
	ctx = instanceio.WithPatience(ctx, 0)
	_, _ = instanceio.Retry(ctx, func(bool) (any, error) {
		res, err := b.images().ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{Image: id}))
		if err != nil || len(res.Msg.Images) > 0 || len(res.Msg.UnreachableRunners) == 0 {
			return nil, err
		}
		return nil, problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "runner %q is not connected", res.Msg.UnreachableRunners[0])
	})
}

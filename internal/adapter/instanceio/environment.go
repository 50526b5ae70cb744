package instanceio

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// StopIfOutdated calls resume, which may ask for the latest revision of the instance's environment.
// If the instance runs with another revision, it stops the instance and calls resume again.
func StopIfOutdated[T any](ctx context.Context, api skerryv1connect.InstanceServiceClient, id string, resume func() (T, error)) (T, error) {
	res, err := resume()
	if problem.Of(err).GetReason() != problem.InstanceOutdated {
		return res, err
	}
	if _, err := api.StopInstance(ctx, connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: id})); err != nil {
		return res, err
	}
	return resume()
}

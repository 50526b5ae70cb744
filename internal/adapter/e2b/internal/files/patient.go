package files

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// patient waits for a daemon that is unreachable. A runner that is short of CPU time can miss
// its link's pings, and then connects again within seconds.
type patient struct {
	skerryv1connect.InstanceFileServiceClient
	instances skerryv1connect.InstanceServiceClient
}

func newPatient(api *client.Client) patient { return patient{api.InstanceFiles, api.Instances} }

// ListInstanceFiles implements InstanceFileServiceClient.
func (p patient) ListInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.ListInstanceFilesRequest]) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
	return instanceio.Retry(ctx, func(bool) (*connect.Response[skerryv1.ListInstanceFilesResponse], error) {
		return p.InstanceFileServiceClient.ListInstanceFiles(ctx, req)
	})
}

// ChangeInstanceFile waits first, so that it repeats only a call that broke off. That call may have taken effect.
func (p patient) ChangeInstanceFile(ctx context.Context, req *connect.Request[skerryv1.ChangeInstanceFileRequest]) (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
	p.awaitRunner(ctx)
	return instanceio.Retry(ctx, func(first bool) (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
		q := req.Msg
		res, err := p.InstanceFileServiceClient.ChangeInstanceFile(ctx, req)
		done := q.Action == "move" && connect.CodeOf(err) == connect.CodeNotFound || q.Action == "mkdir" && connect.CodeOf(err) == connect.CodeAlreadyExists
		if first || !done {
			return res, err
		}
		found, err := p.ListInstanceFiles(ctx, connect.NewRequest(&skerryv1.ListInstanceFilesRequest{InstanceId: q.InstanceId, User: q.User, AsRoot: q.AsRoot,
			Path: cmp.Or(q.Destination, q.Path), OnlyPath: true}))
		if err != nil {
			return nil, err
		}
		return connect.NewResponse(&skerryv1.ChangeInstanceFileResponse{File: found.Msg.File}), nil
	})
}

// UploadInstanceFile waits first, because a large upload cannot be sent again.
func (p patient) UploadInstanceFile(ctx context.Context) *connect.ClientStreamForClient[skerryv1.UploadInstanceFileRequest, skerryv1.UploadInstanceFileResponse] {
	p.awaitRunner(ctx)
	return p.InstanceFileServiceClient.UploadInstanceFile(ctx)
}

// WatchInstanceFiles waits first, because a repeated read would hide that events were lost.
func (p patient) WatchInstanceFiles(ctx context.Context, req *connect.Request[skerryv1.WatchInstanceFilesRequest]) (*connect.Response[skerryv1.WatchInstanceFilesResponse], error) {
	p.awaitRunner(ctx)
	return p.InstanceFileServiceClient.WatchInstanceFiles(ctx, req)
}

// awaitRunner leaves any failure to the call that follows it.
func (p patient) awaitRunner(ctx context.Context) {
	req := connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: protocol.SandboxOf(ctx).Instance})
	_, _ = instanceio.Retry(ctx, func(bool) (any, error) { return p.instances.GetInstance(ctx, req) })
}

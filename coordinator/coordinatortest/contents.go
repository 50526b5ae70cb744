package coordinatortest

import (
	"context"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// DownloadImage implements ContentServiceHandler.
func (s instances) DownloadImage(_ context.Context, req *connect.Request[skerryv1.DownloadImageRequest], _ *connect.ServerStream[skerryv1.DownloadImageResponse]) error {
	return s.owns(req.Header(), req.Msg.GetImage())
}

// DownloadInstanceRoot implements ContentServiceHandler.
func (s instances) DownloadInstanceRoot(_ context.Context, req *connect.Request[skerryv1.DownloadInstanceRootRequest], _ *connect.ServerStream[skerryv1.DownloadInstanceRootResponse]) error {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return err
}

// ListInstanceChanges implements ContentServiceHandler.
func (s instances) ListInstanceChanges(_ context.Context, req *connect.Request[skerryv1.ListInstanceChangesRequest], _ *connect.ServerStream[skerryv1.ListInstanceChangesResponse]) error {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return err
}

// ListInstanceProcesses implements ContentServiceHandler.
func (s instances) ListInstanceProcesses(_ context.Context, req *connect.Request[skerryv1.ListInstanceProcessesRequest]) (*connect.Response[skerryv1.ListInstanceProcessesResponse], error) {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.ListInstanceProcessesResponse{}), err
}

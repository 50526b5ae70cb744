package rpc

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instances"
)

// namedVolumes implements NamedVolumeService.
type namedVolumes struct {
	instances *instances.Manager // nil: there are none
}

// ListNamedVolumes implements NamedVolumeService. The coordinator sorts them and names the runner.
func (s namedVolumes) ListNamedVolumes(_ context.Context, req *connect.Request[skerryv1.ListNamedVolumesRequest]) (*connect.Response[skerryv1.ListNamedVolumesResponse], error) {
	out := &skerryv1.ListNamedVolumesResponse{}
	if s.instances != nil {
		out.Volumes = s.instances.Volumes().List(req.Header().Get(skerryv1.HeaderAgent), req.Msg.Name)
	}
	return connect.NewResponse(out), nil
}

// DeleteNamedVolume implements NamedVolumeService.
func (s namedVolumes) DeleteNamedVolume(ctx context.Context, req *connect.Request[skerryv1.DeleteNamedVolumeRequest]) (*connect.Response[skerryv1.DeleteNamedVolumeResponse], error) {
	if s.instances == nil {
		return nil, instancerecord.NoNamedVolume(req.Msg.Name)
	}
	return answer(&skerryv1.DeleteNamedVolumeResponse{}, s.instances.DeleteVolume(ctx, req.Header().Get(skerryv1.HeaderAgent), req.Msg.Name))
}

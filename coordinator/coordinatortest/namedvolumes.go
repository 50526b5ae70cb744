package coordinatortest

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// namedVolumes exist only while an instance mounts them.
type namedVolumes struct {
	rpc.UnimplementedNamedVolumeServiceHandler
	*Runner
}

// of needs mu.
func (s namedVolumes) of(agent string) (names []string) {
	for _, i := range s.instances {
		if i.GetAgent() == agent {
			names = append(names, instancerecord.NamedVolumes(i.GetSpec())...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ListNamedVolumes implements NamedVolumeServiceHandler.
func (s namedVolumes) ListNamedVolumes(_ context.Context, req *connect.Request[skerryv1.ListNamedVolumesRequest]) (*connect.Response[skerryv1.ListNamedVolumesResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &skerryv1.ListNamedVolumesResponse{}
	for _, name := range s.of(req.Header().Get(skerryv1.HeaderAgent)) {
		if req.Msg.GetName() == "" || req.Msg.GetName() == name {
			out.Volumes = append(out.Volumes, &skerryv1.NamedVolume{Name: name})
		}
	}
	return connect.NewResponse(out), nil
}

package coordinatortest

import (
	"context"
	"net/http"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

type volumeKey struct{ agent, name string }

func volumeOf(h http.Header, name string) volumeKey {
	return volumeKey{h.Get(skerryv1.HeaderAgent), name}
}

// tree is a named volume, or an instance's own files. Files have only names.
type tree struct {
	names []string
	// lost is set for a volume that a storage runner keeps as the record of a loss.
	lost bool
}

// namedVolumes are created by the first instance that mounts them.
type namedVolumes struct {
	rpc.UnimplementedNamedVolumeServiceHandler
	*Runner
}

// createVolumes needs mu.
func (r *Runner) createVolumes(i *skerryv1.Instance) {
	for _, name := range instancerecord.NamedVolumes(i.GetSpec()) {
		if key := (volumeKey{i.GetAgent(), name}); r.volumes[key] == nil {
			r.volumes[key] = &tree{}
		}
	}
}

// mounting returns the instances that mount a volume. Those that are only stored mount nothing. It needs mu.
func (r *Runner) mounting(key volumeKey) (users []*skerryv1.Instance) {
	for _, i := range r.instances {
		if i.GetAgent() == key.agent && i.GetFromPool() == "" && slices.Contains(instancerecord.NamedVolumes(i.GetSpec()), key.name) {
			users = append(users, i)
		}
	}
	return users
}

// ListNamedVolumes implements NamedVolumeServiceHandler.
func (s namedVolumes) ListNamedVolumes(_ context.Context, req *connect.Request[skerryv1.ListNamedVolumesRequest]) (*connect.Response[skerryv1.ListNamedVolumesResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &skerryv1.ListNamedVolumesResponse{}
	for key := range s.volumes {
		if key.agent == req.Header().Get(skerryv1.HeaderAgent) && slices.Contains([]string{"", key.name}, req.Msg.GetName()) {
			out.Volumes = append(out.Volumes, &skerryv1.NamedVolume{Name: key.name})
		}
	}
	return connect.NewResponse(out), nil
}

// DeleteNamedVolume implements NamedVolumeServiceHandler.
func (s namedVolumes) DeleteNamedVolume(_ context.Context, req *connect.Request[skerryv1.DeleteNamedVolumeRequest]) (*connect.Response[skerryv1.DeleteNamedVolumeResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := volumeOf(req.Header(), req.Msg.GetName())
	if s.volumes[key] == nil {
		return nil, problem.Connect(instancerecord.NoNamedVolume(key.name))
	}
	if len(s.mounting(key)) > 0 {
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "delete its instances", "named volume %q is in use", key.name))
	}
	delete(s.volumes, key)
	s.reportInstances()
	return connect.NewResponse(&skerryv1.DeleteNamedVolumeResponse{}), nil
}

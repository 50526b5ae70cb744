package coordinatortest

import (
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// moves exports and imports instances and named volumes. The id of an exported image is the list
// of its files, so runners need no connection with each other.
type moves struct {
	rpc.UnimplementedInstanceControlServiceHandler
	*Runner
}

func (t *tree) export() *skerryv1.StoredImage {
	return &skerryv1.StoredImage{Image: &skerryv1.Image{Id: strings.Join(t.names, " ")}, Tree: "sha256:" + strings.Repeat("1", 64)}
}

func importTree(files *skerryv1.CopyImageRequest) *tree {
	return &tree{names: strings.Fields(files.GetId()), lost: files == nil}
}

// SetDiskFull makes the runner refuse imports, or accept them again.
func (r *Runner) SetDiskFull(full bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.diskFull = full
}

var errDiskFull = problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "free space there, or use another runner", "the disk is full")

// ExportInstance implements InstanceControlServiceHandler.
func (s moves) ExportInstance(_ context.Context, req *connect.Request[skerryv1.ExportInstanceRequest]) (*connect.Response[skerryv1.ExportInstanceResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.instances[req.Msg.GetInstanceId()]
	switch {
	case i.GetAgent() != req.Header().Get(skerryv1.HeaderAgent):
		return nil, problem.Connect(problem.Missing("instanceId", "no such instance"))
	case i.GetState() != skerryv1.InstanceStopped:
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "stop it", "the instance is %s", i.GetState()).Retry())
	}
	return connect.NewResponse(&skerryv1.ExportInstanceResponse{Record: &skerryv1.PortableInstance{Instance: proto.CloneOf(i)}, Files: s.layers[i.GetId()].export()}), nil
}

// ImportInstance implements InstanceControlServiceHandler.
func (s moves) ImportInstance(_ context.Context, req *connect.Request[skerryv1.ImportInstanceRequest]) (*connect.Response[skerryv1.ImportInstanceResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := req.Msg.GetRecord().GetInstance()
	switch {
	case len(i.GetSpec().GetScratch()) > 0 && req.Msg.GetHandover():
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use named volumes", "the instance has scratch volumes"))
	case s.diskFull:
		return nil, problem.Connect(errDiskFull)
	case !s.Info.GetStorageOnly():
		i.FromPool = ""
		s.createVolumes(i)
	}
	i.Runner = s.Info.GetName()
	s.instances[i.GetId()], s.layers[i.GetId()] = i, importTree(req.Msg.GetFiles())
	s.reportInstances()
	return connect.NewResponse(&skerryv1.ImportInstanceResponse{}), nil
}

// ExportVolume implements VolumeMoveServiceHandler.
func (s moves) ExportVolume(_ context.Context, req *connect.Request[skerryv1.ExportVolumeRequest]) (*connect.Response[skerryv1.ExportVolumeResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := volumeOf(req.Header(), req.Msg.GetName())
	live := func(i *skerryv1.Instance) bool { return i.GetState() != skerryv1.InstanceStopped }
	switch v := s.volumes[key]; {
	case v == nil:
		return nil, problem.Connect(instancerecord.NoNamedVolume(key.name))
	case v.lost:
		return nil, problem.Connect(problem.New(connect.CodeDataLoss, problem.PilotLost, "delete it", "named volume %q was lost", key.name))
	case slices.ContainsFunc(s.mounting(key), live):
		return nil, problem.Connect(problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "stop its instances", "named volume %q is in use", key.name).Retry())
	default:
		return connect.NewResponse(&skerryv1.ExportVolumeResponse{Files: v.export()}), nil
	}
}

// ImportVolume implements VolumeMoveServiceHandler. It keeps a volume that exists.
func (s moves) ImportVolume(_ context.Context, req *connect.Request[skerryv1.ImportVolumeRequest]) (*connect.Response[skerryv1.ImportVolumeResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.diskFull {
		return nil, problem.Connect(errDiskFull)
	}
	if key := volumeOf(req.Header(), req.Msg.GetName()); s.volumes[key] == nil {
		s.volumes[key] = importTree(req.Msg.GetFiles())
	}
	s.reportInstances()
	return connect.NewResponse(&skerryv1.ImportVolumeResponse{}), nil
}

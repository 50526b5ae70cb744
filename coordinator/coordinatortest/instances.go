package coordinatortest

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// instances keeps instances and images as records.
type instances struct {
	rpc.UnimplementedInstanceServiceHandler
	rpc.UnimplementedInstanceFileServiceHandler
	rpc.UnimplementedImageServiceHandler
	rpc.UnimplementedImageControlServiceHandler
	*Runner
}

// instanceReport needs mu.
func (r *Runner) instanceReport() *skerryv1.InstanceReport {
	report := proto.CloneOf(r.Instances)
	if report == nil {
		return nil
	}
	agents := map[string]*skerryv1.AgentInstances{}
	for _, i := range r.instances {
		a := cmp.Or(agents[i.GetAgent()], &skerryv1.AgentInstances{Agent: i.GetAgent()})
		if group := i.GetSpec().GetGroup(); group != "" {
			a.Groups = append(a.Groups, group)
		}
		if agents[i.GetAgent()] = a; i.GetState() == skerryv1.InstanceStopped {
			report.Summary.Stopped++
			a.Stopped++
			continue
		}
		report.Summary.Live++
		if a.Live++; i.GetWorkspace() != "" {
			a.Workspaces = append(a.Workspaces, i.GetWorkspace())
		}
	}
	for key := range r.volumes {
		a := cmp.Or(agents[key.agent], &skerryv1.AgentInstances{Agent: key.agent})
		a.NamedVolumes = append(a.NamedVolumes, key.name)
		agents[key.agent] = a
	}
	r.capacity.report(report, r.APILevel)
	report.Agents = slices.Collect(maps.Values(agents))
	return report
}

// changed reports the instances, and returns a copy of one. It needs mu.
func (s instances) changed(i *skerryv1.Instance) *skerryv1.Instance {
	s.reportInstances()
	return proto.CloneOf(i)
}

// inventory adds the instances to the last report. It needs mu.
func (r *Runner) inventory() *skerryv1.WatchWorkspacesResponse {
	return &skerryv1.WatchWorkspacesResponse{Inventory: true, Instances: r.instanceReport(), Capacity: r.last.GetCapacity()}
}

// reportInstances needs mu.
func (r *Runner) reportInstances() {
	if r.ReportLag == 0 {
		r.sendInventory()
		return
	}
	time.AfterFunc(r.ReportLag, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.sendInventory()
	})
}

// sendInventory needs mu. It drops the oldest report of a watcher that is behind.
func (r *Runner) sendInventory() {
	for ch := range r.watchers {
		if len(ch) == cap(ch) {
			select {
			case <-ch:
			default:
			}
		}
		ch <- r.inventory()
	}
}

// EndInstance stops an instance as if its main process had exited.
func (r *Runner) EndInstance(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	end(r.instances[id], ending.Exited)
	r.reportInstances()
}

// EndAllInstances stops the live instances for a cause of package ending.
func (r *Runner) EndAllInstances(cause string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, i := range r.instances {
		end(i, cause)
	}
	r.reportInstances()
}

func end(i *skerryv1.Instance, cause string) {
	if i.GetState() != skerryv1.InstanceStopped {
		i.State, i.Stopped, i.EndCause, i.EndOwner = skerryv1.InstanceStopped, timestamppb.Now(), cause, ending.Owner(cause)
	}
}

// StartedInstances returns every instance that the runner has started, in order, as it was at its start.
func (r *Runner) StartedInstances() []*skerryv1.Instance {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.starts)
}

// with calls do, under mu, for the caller's instance.
func (s instances) with(h http.Header, id string, do func(*skerryv1.Instance)) (*skerryv1.Instance, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.instances[id]
	if i.GetAgent() != h.Get(skerryv1.HeaderAgent) {
		return nil, problem.Connect(problem.Missing("instanceId", "no such instance"))
	}
	if do == nil {
		return proto.CloneOf(i), nil
	}
	do(i)
	return s.changed(i), nil
}

// StartInstance implements InstanceServiceHandler.
func (s instances) StartInstance(_ context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	agent, key := req.Header().Get(skerryv1.HeaderAgent), req.Msg.GetIdempotencyKey()
	for _, i := range s.instances {
		if key != "" && i.GetAgent() == agent && i.GetIdempotencyKey() == key {
			return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: proto.CloneOf(i)}), nil
		}
	}
	switch summary := s.instanceReport().GetSummary(); {
	case req.Header().Get(skerryv1.HeaderOnlyKnown) != "":
		return nil, problem.Connect(problem.Draining(s.Info.GetName(), skerryv1.RunnerDraining))
	case summary.GetProblem() != "":
		return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner", "%s", summary.GetProblem()))
	}
	if err := s.refuseIfFull(req.Header()); err != nil {
		return nil, err
	}
	i := &skerryv1.Instance{Id: ids.New(ids.Instance, s.number, time.Now()).String(), Agent: agent, Runner: s.Info.GetName(), State: skerryv1.InstanceRunning,
		Spec: req.Msg.GetSpec(), IdempotencyKey: key, Workspace: req.Header().Get(skerryv1.HeaderWorkspace)}
	i.StartTimes = &skerryv1.StartTimes{QueueMs: uint32(instancerecord.ReadWaits(req.Header()).Queue.Milliseconds())}
	s.instances[i.GetId()] = i
	s.layers[i.GetId()] = &tree{}
	s.createVolumes(i)
	s.starts = append(s.starts, proto.CloneOf(i))
	return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: s.changed(i)}), nil
}

// ListInstances implements InstanceServiceHandler.
func (s instances) ListInstances(ctx context.Context, req *connect.Request[skerryv1.ListInstancesRequest]) (*connect.Response[skerryv1.ListInstancesResponse], error) {
	var usage *skerryv1.InstanceUsage
	if req.Msg.GetUsage() && s.OnMeasure != nil {
		usage = s.OnMeasure(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out, ask := &skerryv1.ListInstancesResponse{}, req.Msg
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(s.instances))) {
		i := s.instances[id]
		if !ask.GetEverybody() && i.GetAgent() != req.Header().Get(skerryv1.HeaderAgent) || !slices.Contains([]string{"", i.GetIdempotencyKey()}, ask.GetIdempotencyKey()) {
			continue
		}
		if ask.GetGroup() != "" && ask.GetGroup() != i.GetSpec().GetGroup() {
			continue
		}
		switch out.Total++; {
		case ask.GetPageToken() != "" && id >= ask.GetPageToken():
		case len(out.Instances) < int(ask.GetLimit()):
			listed := proto.CloneOf(i)
			listed.Usage = usage
			out.Instances = append(out.Instances, listed)
		default:
			out.NextPageToken = out.Instances[len(out.Instances)-1].GetId()
		}
	}
	return connect.NewResponse(out), nil
}

// GetInstance implements InstanceServiceHandler.
func (s instances) GetInstance(_ context.Context, req *connect.Request[skerryv1.GetInstanceRequest]) (*connect.Response[skerryv1.GetInstanceResponse], error) {
	i, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.GetInstanceResponse{Instance: i}), err
}

// UpdateInstance implements InstanceServiceHandler.
func (s instances) UpdateInstance(_ context.Context, req *connect.Request[skerryv1.UpdateInstanceRequest]) (*connect.Response[skerryv1.UpdateInstanceResponse], error) {
	i, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.UpdateInstanceResponse{Instance: i}), err
}

// PauseInstance implements InstanceServiceHandler.
func (s instances) PauseInstance(_ context.Context, req *connect.Request[skerryv1.PauseInstanceRequest]) (*connect.Response[skerryv1.PauseInstanceResponse], error) {
	i, err := s.with(req.Header(), req.Msg.GetInstanceId(), func(i *skerryv1.Instance) { i.State = skerryv1.InstancePaused })
	return connect.NewResponse(&skerryv1.PauseInstanceResponse{Instance: i}), err
}

// ResumeInstance implements InstanceServiceHandler.
func (s instances) ResumeInstance(_ context.Context, req *connect.Request[skerryv1.ResumeInstanceRequest]) (*connect.Response[skerryv1.ResumeInstanceResponse], error) {
	var full error
	i, err := s.with(req.Header(), req.Msg.GetInstanceId(), func(i *skerryv1.Instance) {
		if i.GetState() == skerryv1.InstanceStopped {
			full = s.refuseIfFull(req.Header())
		}
		if full == nil {
			i.State, i.Started, i.Stopped, i.EndCause, i.EndOwner = skerryv1.InstanceRunning, timestamppb.Now(), nil, "", ""
		}
	})
	return connect.NewResponse(&skerryv1.ResumeInstanceResponse{Instance: i}), cmp.Or(err, full)
}

// StopInstance implements InstanceServiceHandler.
func (s instances) StopInstance(_ context.Context, req *connect.Request[skerryv1.StopInstanceRequest]) (*connect.Response[skerryv1.StopInstanceResponse], error) {
	i, err := s.with(req.Header(), req.Msg.GetInstanceId(), func(i *skerryv1.Instance) {
		if i.GetState() != skerryv1.InstanceStopped {
			i.Detail = req.Msg.GetReason()
		}
		end(i, ending.OfCall(req.Header()))
	})
	return connect.NewResponse(&skerryv1.StopInstanceResponse{Instance: i}), err
}

// DeleteInstance implements InstanceServiceHandler.
func (s instances) DeleteInstance(_ context.Context, req *connect.Request[skerryv1.DeleteInstanceRequest]) (*connect.Response[skerryv1.DeleteInstanceResponse], error) {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), func(i *skerryv1.Instance) { delete(s.instances, i.GetId()) })
	return connect.NewResponse(&skerryv1.DeleteInstanceResponse{}), err
}

// SnapshotInstance implements InstanceServiceHandler.
func (s instances) SnapshotInstance(_ context.Context, req *connect.Request[skerryv1.SnapshotInstanceRequest]) (*connect.Response[skerryv1.SnapshotInstanceResponse], error) {
	var image *skerryv1.Image
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), func(i *skerryv1.Instance) {
		image = &skerryv1.Image{Id: "sha256:" + ids.New(ids.Instance, 0, time.Now()).String(), Agent: i.GetAgent(), Names: []string{req.Msg.GetName()},
			Architecture: s.Instances.GetSummary().GetArchitecture()}
		s.Images = append(s.Images, image)
	})
	return connect.NewResponse(&skerryv1.SnapshotInstanceResponse{Image: image}), err
}

// ListImages implements ImageServiceHandler.
func (s instances) ListImages(_ context.Context, req *connect.Request[skerryv1.ListImagesRequest]) (*connect.Response[skerryv1.ListImagesResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.imageLists++
	return connect.NewResponse(&skerryv1.ListImagesResponse{Images: slices.DeleteFunc(slices.Clone(s.Images), func(i *skerryv1.Image) bool {
		return i.GetAgent() != "" && i.GetAgent() != req.Header().Get(skerryv1.HeaderAgent) || !slices.Contains(append([]string{"", i.GetId()}, i.GetNames()...), req.Msg.GetImage())
	})}), nil
}

// ListStoredImages implements ImageControlServiceHandler.
func (s instances) ListStoredImages(ctx context.Context, req *connect.Request[skerryv1.ListStoredImagesRequest]) (*connect.Response[skerryv1.ListStoredImagesResponse], error) {
	ask := connect.NewRequest(&skerryv1.ListImagesRequest{Image: req.Msg.GetImage()})
	ask.Header().Set(skerryv1.HeaderAgent, req.Msg.GetAgent())
	res, err := s.ListImages(ctx, ask)
	out := &skerryv1.ListStoredImagesResponse{}
	for _, image := range res.Msg.GetImages() {
		out.Images = append(out.Images, &skerryv1.StoredImage{Image: image, Tree: "sha256:" + strings.Repeat("1", 64)})
	}
	return connect.NewResponse(out), err
}

// CopyImage implements ImageControlServiceHandler.
func (s instances) CopyImage(_ context.Context, req *connect.Request[skerryv1.CopyImageRequest]) (*connect.Response[skerryv1.CopyImageResponse], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	image := &skerryv1.Image{Id: req.Msg.GetId(), Agent: req.Msg.GetAgent(), Architecture: s.Instances.GetSummary().GetArchitecture()}
	s.Images = append(s.Images, image)
	return connect.NewResponse(&skerryv1.CopyImageResponse{Image: image}), nil
}

// owns returns an error unless the calling agent has the image with that ID.
func (s instances) owns(h http.Header, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.Images, func(i *skerryv1.Image) bool { return i.GetId() == id && i.GetAgent() == h.Get(skerryv1.HeaderAgent) }) {
		return nil
	}
	return problem.Connect(problem.Missing("image", "no such image"))
}

// TagImage implements ImageServiceHandler. It only checks the owner.
func (s instances) TagImage(_ context.Context, req *connect.Request[skerryv1.TagImageRequest]) (*connect.Response[skerryv1.TagImageResponse], error) {
	return connect.NewResponse(&skerryv1.TagImageResponse{}), s.owns(req.Header(), req.Msg.GetImage())
}

// DeleteImage implements ImageServiceHandler.
func (s instances) DeleteImage(_ context.Context, req *connect.Request[skerryv1.DeleteImageRequest]) (*connect.Response[skerryv1.DeleteImageResponse], error) {
	if err := s.owns(req.Header(), req.Msg.GetImage()); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Images = slices.DeleteFunc(s.Images, func(i *skerryv1.Image) bool { return i.GetId() == req.Msg.GetImage() })
	return connect.NewResponse(&skerryv1.DeleteImageResponse{}), nil
}

// PullImage implements ImageServiceHandler. It pulls only a reference whose tag is its architecture.
func (s instances) PullImage(_ context.Context, req *connect.Request[skerryv1.PullImageRequest]) (*connect.Response[skerryv1.PullImageResponse], error) {
	if architecture := s.Instances.GetSummary().GetArchitecture(); strings.HasSuffix(req.Msg.GetReference(), ":"+architecture) {
		s.mu.Lock()
		defer s.mu.Unlock()
		image := &skerryv1.Image{Id: "sha256:" + architecture, Names: []string{req.Msg.GetReference()}, Architecture: architecture}
		s.Images = append(s.Images, image)
		return connect.NewResponse(&skerryv1.PullImageResponse{Image: image}), nil
	}
	return nil, problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "", "not allowed"))
}

// UploadImage implements ImageServiceHandler. It accepts no archive.
func (instances) UploadImage(context.Context, *connect.ClientStream[skerryv1.UploadImageRequest]) (*connect.Response[skerryv1.UploadImageResponse], error) {
	return nil, problem.Connect(problem.Invalid("data", "", "not an archive"))
}

// ImageLists counts the listings of images.
func (r *Runner) ImageLists() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.imageLists
}

// GrepInstanceFiles implements InstanceSearchServiceHandler.
func (s instances) GrepInstanceFiles(_ context.Context, req *connect.Request[skerryv1.GrepInstanceFilesRequest]) (*connect.Response[skerryv1.GrepInstanceFilesResponse], error) {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.GrepInstanceFilesResponse{}), err
}

// ChangeInstanceFile implements InstanceFileServiceHandler.
func (s instances) ChangeInstanceFile(_ context.Context, req *connect.Request[skerryv1.ChangeInstanceFileRequest]) (*connect.Response[skerryv1.ChangeInstanceFileResponse], error) {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.ChangeInstanceFileResponse{}), err
}

// WatchInstanceFiles implements InstanceFileServiceHandler.
func (s instances) WatchInstanceFiles(_ context.Context, req *connect.Request[skerryv1.WatchInstanceFilesRequest]) (*connect.Response[skerryv1.WatchInstanceFilesResponse], error) {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return connect.NewResponse(&skerryv1.WatchInstanceFilesResponse{}), err
}

// DownloadInstanceFile implements InstanceFileServiceHandler.
func (s instances) DownloadInstanceFile(_ context.Context, req *connect.Request[skerryv1.DownloadInstanceFileRequest], _ *connect.ServerStream[skerryv1.DownloadInstanceFileResponse]) error {
	_, err := s.with(req.Header(), req.Msg.GetInstanceId(), nil)
	return err
}

// UploadInstanceFile implements InstanceFileServiceHandler. It only counts the bytes.
func (s instances) UploadInstanceFile(_ context.Context, in *connect.ClientStream[skerryv1.UploadInstanceFileRequest]) (*connect.Response[skerryv1.UploadInstanceFileResponse], error) {
	out := &skerryv1.UploadInstanceFileResponse{}
	for in.Receive() {
		if h := in.Msg().GetHeader(); h != nil {
			if _, err := s.with(in.RequestHeader(), h.GetInstanceId(), nil); err != nil {
				return nil, err
			}
		}
		out.Size += uint64(len(in.Msg().GetData()))
	}
	return connect.NewResponse(out), in.Err()
}

package instances

import (
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/instance/turns"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Service implements skerry.v1.InstanceService and skerry.v1.InstanceFileService.
type Service struct {
	rpc.UnimplementedInstanceServiceHandler     // forwarded by rule
	rpc.UnimplementedInstanceFileServiceHandler // forwarded by rule

	Router  routing.InstanceRouter
	Starter *Starter
	Lister  Lister
	Images  *Locator
}

// StartInstance implements InstanceServiceHandler.
func (s *Service) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	if len(req.Msg.GetSpec().GetHostPorts()) > 0 && !auth.Caller(ctx).May(rules.HostPorts) {
		return nil, auth.NoPermission(rules.HostPorts)
	}
	ctx, end := s.Starter.keyAges.begin(ctx, req.Header(), req.Msg.GetIdempotencyKey())
	instance, err := s.startAndAwaitHealth(ctx, req.Msg)
	end(err)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.StartInstanceResponse{Instance: instance}), nil
}

// ListInstances implements InstanceServiceHandler.
func (s *Service) ListInstances(ctx context.Context, req *connect.Request[skerryv1.ListInstancesRequest]) (*connect.Response[skerryv1.ListInstancesResponse], error) {
	res, err := s.Lister.List(ctx, req.Msg)
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(res), nil
}

// ResumeInstance implements InstanceServiceHandler. For drains and quotas, resuming a
// stopped instance is a start, but a drain allows one for file calls.
func (s *Service) ResumeInstance(ctx context.Context, req *connect.Request[skerryv1.ResumeInstanceRequest]) (res *connect.Response[skerryv1.ResumeInstanceResponse], err error) {
	if err := (Placement{s.Starter}).restore(ctx, req.Msg.GetInstanceId(), true); err != nil {
		return nil, err
	}
	to, instance, err := s.get(ctx, req.Msg.GetInstanceId())
	if err != nil {
		return nil, s.Starter.Scheduler.Turns.Failed(ctx, named(ctx, "instance "+req.Msg.GetInstanceId()), err)
	}
	if req.Msg.GetIdempotencyKey() != "" && !to.Link.KnowsGroups() { // it would take a lookup of the key for a resume
		return nil, routing.TooOld(to.Link, "idempotencyKey", "this option")
	}
	res, err = s.resume(ctx, to, instance, req)
	if err != nil && !connect.IsWireError(err) && req.Msg.GetIdempotencyKey() != "" { // a repetition needs no admission
		if known, refusal := routing.Forward(routing.OnlyKnown(ctx, "repeating a resume"), to, req.Msg, to.Link.Instances.ResumeInstance, routing.Repeatable); refusal == nil {
			return known, nil
		}
	}
	return res, awaitHandover(s.Starter.Store.Read(), to, err)
}

// awaitHandover replaces the refusal of a pilot that is ending, because another one can soon resume the instance.
func awaitHandover(view state.Reader, to routing.Target, err error) error {
	reason := problem.Of(err).GetReason()
	leaving := reason == problem.AllocationEnded || reason == problem.RunnerDraining && view.Pilot(to.Link.Name).GetReason() != ""
	if !leaving || !handsOver(view, to) {
		return err
	}
	return problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the instance waits until its pilot, which is ending, has handed it over").Retry()
}

func (s *Service) resume(ctx context.Context, to routing.Target, instance *skerryv1.Instance, req *connect.Request[skerryv1.ResumeInstanceRequest]) (res *connect.Response[skerryv1.ResumeInstanceResponse], err error) {
	if !req.Msg.GetFilesOnly() && (!req.Msg.GetHoldMain() || instance.GetSpec().GetNpu() > 0) {
		if err := s.Starter.admitDevices(ctx, instance.GetSpec()); err != nil {
			return nil, err
		}
	}
	if req.Msg.GetLatestEnvironment() {
		if err := s.Router.AwaitEnvironment(ctx, to.Link.Name, instance.GetSpec().GetEnvironmentId()); err != nil {
			return nil, err
		}
	}
	resume := func(bool) error {
		res, err = routing.Forward(ctx, to, req.Msg, to.Link.Instances.ResumeInstance, routing.Repeatable)
		return err
	}
	if instance.GetState() != skerryv1.InstanceStopped {
		err = resume(false)
		return res, err
	}
	if id := instance.GetWorkspace(); id != "" {
		if s.Starter.Store.Read().Workspace(id) == nil {
			return nil, problem.New(connect.CodeNotFound, problem.NotFound, "start a new instance; a snapshot of this one keeps its files",
				"the workspace that the instance mounts was deleted")
		}
		if err := s.Router.Router.Recall(ctx, &skerryv1.WorkspaceSelector{Id: id}); err != nil {
			return nil, err
		}
		if to, err = s.Router.Router.RouteSelector(ctx, &skerryv1.WorkspaceSelector{Id: id}); err != nil {
			return nil, err
		}
		if to.Link.Name != instance.GetRunner() {
			return nil, problem.New(connect.CodeFailedPrecondition, problem.Fenced, "start a new instance; a snapshot of this one keeps its files",
				"the workspace that the instance mounts has moved to runner %q", to.Link.Name)
		}
	}
	refuse := refuseStart
	if !req.Msg.GetFilesOnly() {
		if err := routing.CheckProject(s.Starter.Store.Read(), instance.GetAgent(), to.Link.Name); err != nil {
			return nil, err
		}
	} else if !mayRevert(s.Starter.Store.Read(), to, instance) {
		refuse = s.refuseFiles
	}
	size := sizeOfResume(ctx, to, instance.GetSpec(), req.Msg.GetFilesOnly())
	err = s.Starter.Scheduler.Turns.Do(ctx, named(ctx, "instance "+instance.GetId()), time.Now(), func(turn *turns.Call) error {
		err := s.Starter.admit(ctx, to, instance.GetSpec(), refuse, func(limited bool) error {
			if err := turn.Ask(to.Link.Name, size, turns.WorkPatience); err != nil {
				return err
			}
			to.Waited = turn.Waits()
			return resume(limited)
		})
		err = nameRunner(err, to.Link.Name)
		s.Starter.Scheduler.noteResume(ctx, turn, to.Link.Name, size, err)
		return err
	})
	return res, err
}

// mayRevert reports whether a handover may already have copied a named volume that the instance can write to.
func mayRevert(view state.Reader, to routing.Target, instance *skerryv1.Instance) bool {
	return view.Pilot(to.Link.Name).GetReason() != "" && handsOver(view, to) &&
		slices.ContainsFunc(instance.GetSpec().GetMounts(), func(m *skerryv1.InstanceMount) bool {
			return m.GetNamedVolume() != "" && !m.GetCopy() && !m.GetReadOnly()
		})
}

func handsOver(view state.Reader, to routing.Target) bool {
	return to.Link.HandsOver() && len(view.StorageRunners()) > 0
}

// refuseFiles returns an error from a drain's deadline to its end, while it stops and moves the instances.
func (s *Service) refuseFiles(view state.Reader, l *links.Link) error {
	runner := l.Name
	r := view.Runner(runner)
	if r.GetSchedule() == skerryv1.RunnerDraining && !s.Starter.Store.Now().Before(r.GetDrain().GetDeadline().AsTime()) {
		e := problem.Draining(runner, r.GetSchedule())
		e.Remedy = "repeat the call when the drain has ended"
		return e
	}
	return nil
}

// HoldsDevices reports whether an instance or its main process has devices for as long as it runs.
func (s *Service) HoldsDevices(ctx context.Context, id string) (bool, error) {
	_, instance, err := s.get(ctx, id)
	return instance.GetSpec().GetNpu() > 0 || instance.GetSpec().GetMain().GetNpu() > 0, err
}

func (s *Service) get(ctx context.Context, id string) (routing.Target, *skerryv1.Instance, error) {
	to, err := s.Router.Route(ctx, "instanceId", id)
	if err != nil {
		return to, nil, err
	}
	res, err := routing.Forward(ctx, to, &skerryv1.GetInstanceRequest{InstanceId: id}, to.Link.Instances.GetInstance, routing.Reads)
	if err != nil {
		return to, nil, err
	}
	return to, res.Msg.GetInstance(), nil
}

// SnapshotInstance implements InstanceServiceHandler.
func (s *Service) SnapshotInstance(ctx context.Context, req *connect.Request[skerryv1.SnapshotInstanceRequest]) (*connect.Response[skerryv1.SnapshotInstanceResponse], error) {
	if err := (Placement{s.Starter}).restore(ctx, req.Msg.GetInstanceId(), false); err != nil {
		return nil, err
	}
	to, err := s.Router.Route(ctx, "instanceId", req.Msg.GetInstanceId())
	if err != nil {
		return nil, err
	}
	prepared, err := s.Images.Supplier.PrepareSnapshot(ctx, to, req.Msg)
	if err != nil {
		return nil, err
	}
	to = prepared.To
	res := connect.NewResponse(&skerryv1.SnapshotInstanceResponse{})
	snapshot := func() (_ *skerryv1.Image, err error) {
		res.Msg.Image, err = prepared.Finish(ctx)
		return res.Msg.GetImage(), err
	}
	if req.Msg.GetName() == "" {
		if _, err = snapshot(); err == nil {
			s.Images.Index.Changed(ctx, to.Link)
		}
		return res, err
	}
	defer s.Images.Forget(auth.Caller(ctx).Subject)
	if _, err := s.Images.Namer.Give(ctx, to, req.Msg.GetName(), snapshot); err != nil {
		return nil, err
	}
	return res, s.Images.Copier.Keep(ctx, to, res.Msg.GetImage())
}

// UploadInstanceFile implements InstanceFileServiceHandler. The header routes the stream.
func (s *Service) UploadInstanceFile(ctx context.Context, in *connect.ClientStream[skerryv1.UploadInstanceFileRequest]) (*connect.Response[skerryv1.UploadInstanceFileResponse], error) {
	if !in.Receive() && in.Err() != nil {
		return nil, in.Err()
	}
	if in.Msg().GetHeader() == nil {
		return nil, routing.NoHeader()
	}
	to, err := s.Router.Route(ctx, "header.instanceId", in.Msg().GetHeader().GetInstanceId())
	if err != nil {
		return nil, err
	}
	return routing.Upload(ctx, to, in, to.Link.InstanceFiles.UploadInstanceFile, routing.Repeatable)
}

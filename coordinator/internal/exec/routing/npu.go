package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// NPUService implements skerry.v1.NPUService: it routes, by runner or by the runner that a job's id
// carries.
type NPUService struct {
	rpc.UnimplementedNPUServiceHandler // forwarded by rule
	Store                              statestore.Store
	Links                              links.Directory
	Router                             *Router
	Executions                         ExecutionRouter
	Launcher                           *Launcher
}

// deviceRunner is a target on the named runner, else on the one that the agent
// uses, else on the first with devices; none at all: ok is false.
func (c *Router) deviceRunner(ctx context.Context, name string) (to Target, ok bool, err error) {
	id, view := auth.Caller(ctx), c.Store.Read()
	if name != "" && !id.Allows(name) {
		return Target{}, false, id.OutOfScope(name, "runner")
	}
	name = cmp.Or(name, usualRunner(view, id))
	if name == "" {
		for _, r := range view.Runners() {
			if l := c.Links.Get(r.GetName()); l != nil && id.Allows(r.GetName()) && len(l.Inventory().Devices) > 0 {
				name = r.GetName()
				break
			}
		}
	}
	if name == "" {
		return Target{}, false, nil
	}
	if view.Runner(name) == nil {
		return Target{}, false, UnknownRunner(view, id, name, "runner")
	}
	to, err = c.reachRunner(ctx, name)
	return to, true, err
}

// onDevices asks the runner that deviceRunner finds; without one the answer is empty.
func onDevices[Req, Res any](ctx context.Context, c *Router, runner string, msg *Req,
	call func(rpc.NPUServiceClient, context.Context, *connect.Request[Req]) (*connect.Response[Res], error)) (*connect.Response[Res], error) {
	to, ok, err := c.deviceRunner(ctx, runner)
	if err != nil {
		return nil, err
	}
	if !ok {
		return connect.NewResponse(new(Res)), nil
	}
	return Forward(ctx, to, msg, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		return call(to.Link.NPU, ctx, req)
	}, Reads)
}

// ListDevices implements NPUServiceHandler. During a visit, the caller's leases are on the visited runner.
func (s *NPUService) ListDevices(ctx context.Context, req *connect.Request[skerryv1.ListDevicesRequest]) (*connect.Response[skerryv1.ListDevicesResponse], error) {
	visited := visitedRunner(s.Store.Read(), auth.Caller(ctx))
	if req.Msg.GetRunner() == "" && visited != "" && !auth.Caller(ctx).Allows(visited) {
		return s.leasedOnVisit(ctx, visited, req.Msg)
	}
	res, err := onDevices(ctx, s.Router, cmp.Or(req.Msg.GetRunner(), visited), req.Msg, rpc.NPUServiceClient.ListDevices)
	if err != nil {
		return nil, err
	}
	if res.Msg.GetRunner() != "" {
		hideLeases(ctx, s.Store.Read(), res.Msg)
		return res, nil
	}
	for _, r := range s.Store.Read().Runners() {
		if auth.Caller(ctx).Allows(r.GetName()) && s.Links.Get(r.GetName()) == nil {
			res.Msg.UnreachableRunners = append(res.Msg.UnreachableRunners, r.GetName())
		}
	}
	return res, nil
}

// leasedOnVisit lists only the workspace's own chips of a visited runner that the caller's token does not allow.
func (s *NPUService) leasedOnVisit(ctx context.Context, runner string, req *skerryv1.ListDevicesRequest) (*connect.Response[skerryv1.ListDevicesResponse], error) {
	to, err := s.Router.reachRunner(ctx, runner)
	if err != nil {
		return nil, err
	}
	res, err := Forward(ctx, to, req, to.Link.NPU.ListDevices, Reads)
	if err != nil {
		return nil, err
	}
	hideLeases(ctx, s.Store.Read(), res.Msg)
	leased := slices.DeleteFunc(res.Msg.GetDevices(), func(d *skerryv1.Device) bool { return d.GetLease() == nil })
	return connect.NewResponse(&skerryv1.ListDevicesResponse{Runner: runner, Devices: leased}), nil
}

// ListWorkloads implements NPUServiceHandler.
func (s *NPUService) ListWorkloads(ctx context.Context, req *connect.Request[skerryv1.ListWorkloadsRequest]) (*connect.Response[skerryv1.ListWorkloadsResponse], error) {
	return onDevices(ctx, s.Router, req.Msg.GetRunner(), req.Msg, rpc.NPUServiceClient.ListWorkloads)
}

// ListJobs implements NPUServiceHandler.
func (s *NPUService) ListJobs(ctx context.Context, req *connect.Request[skerryv1.ListJobsRequest]) (*connect.Response[skerryv1.ListJobsResponse], error) {
	asked, err := s.Router.runnersToAsk(ctx, req.Msg.GetRunner())
	if err != nil {
		return nil, err
	}
	if len(asked) < 2 {
		to, ok, err := s.Router.deviceRunner(ctx, req.Msg.GetRunner())
		if err != nil || !ok {
			return connect.NewResponse(&skerryv1.ListJobsResponse{}), err
		}
		return s.jobsOn(ctx, to.Link.Name, req.Msg)
	}
	pages, missing, err := FanOut(ctx, asked, true, func(ctx context.Context, ws *raftlogv1.Workspace) (*connect.Response[skerryv1.ListJobsResponse], error) {
		return s.jobsOn(ctx, ws.GetRunner(), req.Msg)
	})
	if err != nil {
		return nil, err
	}
	if len(pages) == 0 {
		return nil, rpcerr.Unreachable(missing[0])
	}
	out, more := &skerryv1.ListJobsResponse{UnreachableRunners: missing}, false
	for _, page := range pages {
		out.Jobs = append(out.Jobs, page.Msg.GetJobs()...)
		more = more || page.Msg.GetNextPageToken() != ""
	}
	view, agent := s.Store.Read(), auth.Caller(ctx).Subject
	if view.Homed(agent) != nil || len(view.BranchesOfAgent(agent)) > 0 { // a pool or a visit has copied records
		out.Jobs = withoutCopies(out.Jobs, (*skerryv1.Job).GetExecution)
	}
	out.Jobs, out.NextPageToken = NewestPage(out.Jobs, int(cmp.Or(req.Msg.GetLimit(), defaultExecutions)), more)
	return connect.NewResponse(out), nil
}

// jobsOn returns a runner's page without the jobs that the caller's token hides. It reads on until the page is full.
func (s *NPUService) jobsOn(ctx context.Context, runner string, req *skerryv1.ListJobsRequest) (*connect.Response[skerryv1.ListJobsResponse], error) {
	to, err := s.Router.reachRunner(ctx, runner)
	if err != nil {
		return nil, err
	}
	var jobs []*skerryv1.Job
	for next := proto.CloneOf(req); ; {
		res, err := Forward(ctx, to, next, to.Link.NPU.ListJobs, Reads)
		if err != nil {
			return nil, err
		}
		for _, job := range res.Msg.GetJobs() {
			if !outOfScope(ctx, s.Store.Read(), runner, job.GetExecution()) {
				s.Executions.describe(ctx, job.GetExecution())
				jobs = append(jobs, job)
			}
		}
		next.PageToken = res.Msg.GetNextPageToken()
		if limit := int(cmp.Or(req.GetLimit(), defaultExecutions)); next.GetPageToken() == "" || len(jobs) >= limit {
			res.Msg.Jobs, res.Msg.NextPageToken = NewestPage(jobs, limit, next.GetPageToken() != "")
			return res, nil
		}
	}
}

// DrainDevice implements NPUServiceHandler.
func (s *NPUService) DrainDevice(ctx context.Context, req *connect.Request[skerryv1.DrainDeviceRequest]) (*connect.Response[skerryv1.DrainDeviceResponse], error) {
	if req.Msg.GetRunner() == "" {
		return nil, problem.Invalid("runner", "name the device's runner", "is empty")
	}
	to, _, err := s.Router.deviceRunner(ctx, req.Msg.GetRunner())
	if err != nil {
		return nil, err
	}
	return Forward(ctx, to, req.Msg, to.Link.NPU.DrainDevice, Repeatable)
}

// SubmitJob implements NPUServiceHandler.
func (s *NPUService) SubmitJob(ctx context.Context, req *connect.Request[skerryv1.SubmitJobRequest]) (*connect.Response[skerryv1.SubmitJobResponse], error) {
	needs, err := needsOf(ctx, "", req.Msg)
	if err != nil {
		return nil, err
	}
	w := Request{runner: req.Msg.GetRunner(), needs: needs, field: "runner", npu: max(req.Msg.GetDevices(), 1), executes: true}
	res, err := s.Launcher.start(ctx, w, &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Job{Job: req.Msg}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SubmitJobResponse{Job: res.job}), nil
}

// moveField names an error's field as the call has it.
func moveField(err error, field string) error {
	e := rpcerr.From(err)
	e.Field = field
	return e
}

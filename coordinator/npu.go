package coordinator

import (
	"cmp"
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// npuService is NPUService: it routes, by runner or by the runner that a job's id
// carries.
type npuService struct {
	rpc.UnimplementedNPUServiceHandler // forwarded by rule
	c                                  *Coordinator
}

// deviceRunner is a target on the named runner, else on the one that the agent
// uses, else on the first with devices; none at all: ok is false.
func (c *Coordinator) deviceRunner(ctx context.Context, name string) (to target, ok bool, err error) {
	id, view := caller(ctx), c.state.Read()
	if name != "" && !id.allows(name) {
		return target{}, false, id.outOfScope(name, "runner")
	}
	if name == "" {
		name = usualRunner(view, id)
	}
	if name == "" {
		for _, r := range view.Runners() {
			if l := c.links.get(r.GetName()); l != nil && id.allows(r.GetName()) && len(l.inventory().devices) > 0 {
				name = r.GetName()
				break
			}
		}
	}
	if name == "" {
		return target{}, false, nil
	}
	if view.Runner(name) == nil {
		return target{}, false, unknownRunner(view, id, name, "runner")
	}
	to, err = c.reachRunner(ctx, name)
	return to, true, err
}

// onDevices asks the runner that deviceRunner finds; without one the answer is empty.
func onDevices[Req, Res any](ctx context.Context, c *Coordinator, runner string, msg *Req, call func(*runnerLink) unary[Req, Res]) (*connect.Response[Res], error) {
	to, ok, err := c.deviceRunner(ctx, runner)
	if err != nil {
		return nil, err
	}
	if !ok {
		return connect.NewResponse(new(Res)), nil
	}
	return forward(ctx, to, msg, call(to.link), reads)
}

// ListDevices implements NPUServiceHandler.
func (s npuService) ListDevices(ctx context.Context, req *connect.Request[skerryv1.ListDevicesRequest]) (*connect.Response[skerryv1.ListDevicesResponse], error) {
	res, err := onDevices(ctx, s.c, req.Msg.GetRunner(), req.Msg, func(l *runnerLink) unary[skerryv1.ListDevicesRequest, skerryv1.ListDevicesResponse] {
		return l.npu.ListDevices
	})
	if err != nil || res.Msg.GetRunner() != "" {
		return res, err
	}
	for _, r := range s.c.state.Read().Runners() {
		if caller(ctx).allows(r.GetName()) && s.c.links.get(r.GetName()) == nil {
			res.Msg.UnreachableRunners = append(res.Msg.UnreachableRunners, r.GetName())
		}
	}
	return res, nil
}

// GetDeviceUsage implements NPUServiceHandler.
func (s npuService) GetDeviceUsage(ctx context.Context, req *connect.Request[skerryv1.GetDeviceUsageRequest]) (*connect.Response[skerryv1.GetDeviceUsageResponse], error) {
	return onDevices(ctx, s.c, req.Msg.GetRunner(), req.Msg, func(l *runnerLink) unary[skerryv1.GetDeviceUsageRequest, skerryv1.GetDeviceUsageResponse] {
		return l.npu.GetDeviceUsage
	})
}

// ListWorkloads implements NPUServiceHandler.
func (s npuService) ListWorkloads(ctx context.Context, req *connect.Request[skerryv1.ListWorkloadsRequest]) (*connect.Response[skerryv1.ListWorkloadsResponse], error) {
	return onDevices(ctx, s.c, req.Msg.GetRunner(), req.Msg, func(l *runnerLink) unary[skerryv1.ListWorkloadsRequest, skerryv1.ListWorkloadsResponse] {
		return l.npu.ListWorkloads
	})
}

// ListJobs implements NPUServiceHandler.
func (s npuService) ListJobs(ctx context.Context, req *connect.Request[skerryv1.ListJobsRequest]) (*connect.Response[skerryv1.ListJobsResponse], error) {
	ask := func(ctx context.Context, runner string) (*connect.Response[skerryv1.ListJobsResponse], error) {
		return onDevices(ctx, s.c, runner, req.Msg, func(l *runnerLink) unary[skerryv1.ListJobsRequest, skerryv1.ListJobsResponse] {
			return l.npu.ListJobs
		})
	}
	asked, err := s.c.runnersToAsk(ctx, req.Msg.GetRunner())
	if err != nil {
		return nil, err
	}
	if len(asked) < 2 {
		return ask(ctx, req.Msg.GetRunner())
	}
	pages, missing, err := fanOut(ctx, asked, true, func(ctx context.Context, ws *raftlogv1.Workspace) (*connect.Response[skerryv1.ListJobsResponse], error) {
		return ask(ctx, ws.GetRunner())
	})
	if err != nil {
		return nil, err
	}
	if len(pages) == 0 {
		return nil, unreachable(missing[0])
	}
	out, more := &skerryv1.ListJobsResponse{UnreachableRunners: missing}, false
	for _, page := range pages {
		out.Jobs = append(out.Jobs, page.Msg.GetJobs()...)
		more = more || page.Msg.GetNextPageToken() != ""
	}
	out.Jobs, out.NextPageToken = newestPage(out.Jobs, int(cmp.Or(req.Msg.GetLimit(), defaultExecutions)), more)
	return connect.NewResponse(out), nil
}

// DrainDevice implements NPUServiceHandler.
func (s npuService) DrainDevice(ctx context.Context, req *connect.Request[skerryv1.DrainDeviceRequest]) (*connect.Response[skerryv1.DrainDeviceResponse], error) {
	if req.Msg.GetRunner() == "" {
		return nil, problem.Invalid("runner", "name the device's runner", "is empty")
	}
	to, _, err := s.c.deviceRunner(ctx, req.Msg.GetRunner())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.npu.DrainDevice, repeatable)
}

// SubmitJob implements NPUServiceHandler.
func (s npuService) SubmitJob(ctx context.Context, req *connect.Request[skerryv1.SubmitJobRequest]) (*connect.Response[skerryv1.SubmitJobResponse], error) {
	w := wish{runner: req.Msg.GetRunner(), field: "runner", npu: max(req.Msg.GetDevices(), 1)}
	if id := req.Msg.GetEnvironmentId(); id != "" {
		at, err := s.c.environmentRunner(ctx, id, w.runner)
		if err != nil {
			return nil, moveField(err, "environmentId")
		}
		w.runner = at
	}
	to, err := s.c.routeRunner(ctx, w)
	if err != nil {
		return nil, err
	}
	res, err := begun(ctx, s.c, to, req.Msg.GetIdempotencyKey(), req.Msg, to.link.npu.SubmitJob)
	if err == nil {
		s.c.saw(ctx, res.Msg.GetJob().GetExecution())
	}
	return res, err
}

// moveField names an error's field as the call has it.
func moveField(err error, field string) error {
	e := asProblem(err)
	e.Field = field
	return e
}

func noJob() *problem.Error { return problem.Missing("jobId", "no such job") }

// routeJob finds the runner of a job, which knows whose it is.
func (c *Coordinator) routeJob(ctx context.Context, job string) (target, error) {
	id, err := ids.Parse(ids.Job, job)
	if err != nil {
		return target{}, noJob()
	}
	to, err := c.routeExecution(ctx, id.As(ids.Execution).String())
	if err != nil && asProblem(err).Reason == problem.NotFound {
		return target{}, noJob()
	}
	return to, err
}

package coordinator

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	defaultExecutions = 50
	maxExecutions     = 200
)

// executionService is ExecutionService: it routes, the runners do the work.
type executionService struct {
	rpc.UnimplementedExecutionServiceHandler // forwarded by rule
	c                                        *Coordinator
}

// RunShell implements ExecutionServiceHandler.
func (s executionService) RunShell(ctx context.Context, req *connect.Request[skerryv1.RunShellRequest]) (*connect.Response[skerryv1.RunShellResponse], error) {
	to, end, err := s.start(ctx, req.Msg.GetOptions())
	if err != nil {
		return nil, err
	}
	defer end()
	ask := func(at target) (*connect.Response[skerryv1.RunShellResponse], error) {
		return forward(ctx, at, req.Msg, at.link.executions.RunShell, byKey(req.Msg.GetOptions().GetIdempotencyKey()))
	}
	res, err := repeated(ctx, s.c, to, req.Msg.GetOptions(), ask)
	if res == nil && err == nil {
		res, err = ask(to)
	}
	if err == nil {
		s.c.saw(ctx, res.Msg.GetExecution())
	}
	return res, err
}

// RunCommand implements ExecutionServiceHandler.
func (s executionService) RunCommand(ctx context.Context, req *connect.Request[skerryv1.RunCommandRequest]) (*connect.Response[skerryv1.RunCommandResponse], error) {
	to, end, err := s.start(ctx, req.Msg.GetOptions())
	if err != nil {
		return nil, err
	}
	defer end()
	ask := func(at target) (*connect.Response[skerryv1.RunCommandResponse], error) {
		return forward(ctx, at, req.Msg, at.link.executions.RunCommand, byKey(req.Msg.GetOptions().GetIdempotencyKey()))
	}
	res, err := repeated(ctx, s.c, to, req.Msg.GetOptions(), ask)
	if res == nil && err == nil {
		res, err = ask(to)
	}
	if err == nil {
		s.c.saw(ctx, res.Msg.GetExecution())
	}
	return res, err
}

// start routes a call that starts an execution.
func (s executionService) start(ctx context.Context, opts *skerryv1.RunOptions) (to target, end func(), err error) {
	if opts.GetNpu() > 0 && !caller(ctx).may(skerryv1.PermissionNPU) {
		return target{}, nil, noPermission(skerryv1.PermissionNPU)
	}
	w := wish{runner: opts.GetRunner(), field: "options.runner", npu: opts.GetNpu()}
	if w.selector, err = conditions(opts.GetRunnerSelector(), "options.runnerSelector"); err != nil {
		return target{}, nil, err
	}
	if id := opts.GetEnvironmentId(); id != "" {
		if w.runner, err = s.c.environmentRunner(ctx, id, w.runner); err != nil {
			return target{}, nil, err
		}
	}
	if to, err = s.c.routeRunner(ctx, w); err != nil {
		return target{}, nil, err
	}
	end, err = s.c.beginStart(&to, opts.GetIdempotencyKey() != "")
	return to, end, err
}

// CancelExecution implements ExecutionServiceHandler.
func (s executionService) CancelExecution(ctx context.Context, req *connect.Request[skerryv1.CancelExecutionRequest]) (*connect.Response[skerryv1.CancelExecutionResponse], error) {
	res, err := s.cancelAt(ctx, req.Msg, s.c.routeExecution)
	// An admin with a workspace on that runner hears of it from the runner.
	foreign := problem.Of(err).GetReason() == problem.NotFound && caller(ctx).role == skerryv1.RoleAdmin
	if foreign {
		res, err = s.cancelAt(ctx, req.Msg, s.c.routeForeign)
	}
	switch {
	case err != nil:
		return nil, err
	case foreign:
		res.Msg.Execution = skerryv1.Outline(res.Msg.GetExecution())
	default:
		s.c.saw(ctx, res.Msg.GetExecution())
	}
	return res, nil
}

func (s executionService) cancelAt(ctx context.Context, req *skerryv1.CancelExecutionRequest, route func(context.Context, string) (target, error)) (*connect.Response[skerryv1.CancelExecutionResponse], error) {
	to, err := route(ctx, req.GetExecutionId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req, to.link.executions.CancelExecution, repeatable)
}

// ListExecutions implements ExecutionServiceHandler. It merges the answers of
// the agent's runners: ids sort by time, and the page token is the last id
// given, whichever runner it came from. A runner that cannot be asked fails the
// call unless the caller accepts a partial list.
func (s executionService) ListExecutions(ctx context.Context, req *connect.Request[skerryv1.ListExecutionsRequest]) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
	ask, err := pageRequest(req.Msg)
	if err != nil {
		return nil, err
	}
	find := s.c.runnersToAsk
	if ask.GetEverybody() {
		find = s.c.allRunners
	}
	asked, err := find(ctx, ask.GetRunner())
	if err != nil {
		return nil, err
	}
	partial := ask.GetRunner() == "" && (ask.GetEverybody() || req.Msg.GetAllowPartial())
	pages, missing, err := fanOut(ctx, asked, partial, func(ctx context.Context, ws *raftlogv1.Workspace) (*skerryv1.ListExecutionsResponse, error) {
		return s.ask(ctx, ws, ask)
	})
	if runnerGone(err) && ask.GetRunner() == "" {
		e := asProblem(err)
		e.Remedy = "repeat the call when it is up again, name another runner, or set allowPartial"
		return nil, e
	}
	if err != nil {
		return nil, err
	}
	out := mergePages(pages, int(ask.GetLimit()))
	out.UnreachableRunners = missing
	return connect.NewResponse(out), nil
}

// pageRequest checks req and fills in the limit.
func pageRequest(req *skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsRequest, error) {
	out := &skerryv1.ListExecutionsRequest{State: req.GetState(), Runner: req.GetRunner(), Limit: req.GetLimit(), PageToken: req.GetPageToken(), Everybody: req.GetEverybody()}
	if out.GetLimit() == 0 {
		out.Limit = defaultExecutions
	}
	if out.GetLimit() > maxExecutions {
		return nil, problem.Limit("limit", "200 executions", "ask for less and use nextPageToken")
	}
	if out.GetPageToken() != "" {
		if _, err := ids.Parse(ids.Execution, out.GetPageToken()); err != nil {
			return nil, problem.Invalid("pageToken", "use nextPageToken of the previous page, or nothing", "is none of this call's")
		}
	}
	switch out.GetState() {
	case "", skerryv1.StateQueued, skerryv1.StateRunning, skerryv1.StateCompleted, skerryv1.StateFailed,
		skerryv1.StateCancelled, skerryv1.StateUnknown:
		return out, nil
	}
	return nil, problem.Invalid("state", "use queued, running, completed, failed, cancelled or unknown", "unknown state")
}

// runnersToAsk gives the agent's workspaces, or the one on the named runner.
// Runners that the token is not for, or that were removed, are not asked.
func (c *Coordinator) runnersToAsk(ctx context.Context, runner string) ([]*raftlogv1.Workspace, error) {
	view, id := c.state.Read(), caller(ctx)
	if runner == "" {
		all := append(view.WorkspacesOfAgent(id.subject), c.formerWorkspaces(view, id.subject)...)
		return slices.DeleteFunc(all, func(ws *raftlogv1.Workspace) bool {
			return ws.GetLost() || ws.GetRestore() != nil || !id.allows(ws.GetRunner())
		}), nil
	}
	if !id.allows(runner) {
		return nil, id.outOfScope(runner, "runner")
	}
	if view.Runner(runner) == nil {
		return nil, unknownRunner(view, id, runner, "runner")
	}
	if ws := workspaceAt(view, id.subject, runner); ws != nil && !ws.GetLost() && ws.GetRestore() == nil {
		return []*raftlogv1.Workspace{ws}, nil
	}
	return nil, nil
}

// allRunners gives a place at each runner, or at the named one, for admins.
func (c *Coordinator) allRunners(ctx context.Context, runner string) (asked []*raftlogv1.Workspace, err error) {
	id, view := caller(ctx), c.state.Read()
	if id.role != skerryv1.RoleAdmin {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "leave it out, or use an admin's token", "everybody: is for admins")
	}
	if runner != "" && view.Runner(runner) == nil {
		return nil, unknownRunner(view, id, runner, "runner")
	}
	for _, r := range view.Runners() {
		if runner == "" || r.GetName() == runner {
			asked = append(asked, &raftlogv1.Workspace{Agent: id.subject, Runner: r.GetName()})
		}
	}
	return asked, nil
}

func (s executionService) ask(ctx context.Context, ws *raftlogv1.Workspace, ask *skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsResponse, error) {
	to, err := s.c.reach(ws)
	if err != nil {
		return nil, err
	}
	res, err := forward(ctx, to, ask, to.link.executions.ListExecutions, reads)
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// mergePages gives the newest limit executions of pages that are each newest first.
func mergePages(pages []*skerryv1.ListExecutionsResponse, limit int) *skerryv1.ListExecutionsResponse {
	out, more := &skerryv1.ListExecutionsResponse{}, false
	for _, page := range pages {
		out.Executions = append(out.Executions, page.GetExecutions()...)
		more = more || page.GetNextPageToken() != ""
	}
	out.Executions, out.NextPageToken = newestPage(out.Executions, limit, more)
	return out
}

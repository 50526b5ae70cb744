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
	"skerry.internal/internal/api/everybody"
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

// ExecutionService implements skerry.v1.ExecutionService: it routes, the runners do the work.
type ExecutionService struct {
	rpc.UnimplementedExecutionServiceHandler // forwarded by rule
	Store                                    statestore.Store
	Router                                   *Router
	Executions                               ExecutionRouter
	Launcher                                 *Launcher
	Seen                                     seen
}

// RunShell implements ExecutionServiceHandler.
func (s *ExecutionService) RunShell(ctx context.Context, req *connect.Request[skerryv1.RunShellRequest]) (*connect.Response[skerryv1.RunShellResponse], error) {
	optionsOf(req.Msg) // creates them
	res, err := s.start(ctx, req.Msg.GetOptions(), &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Shell{Shell: req.Msg}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RunShellResponse{Execution: res.execution}), nil
}

// RunCommand implements ExecutionServiceHandler.
func (s *ExecutionService) RunCommand(ctx context.Context, req *connect.Request[skerryv1.RunCommandRequest]) (*connect.Response[skerryv1.RunCommandResponse], error) {
	if err := auth.CheckCommand(ctx, req); err != nil {
		return nil, err
	}
	optionsOf(req.Msg) // creates them
	res, err := s.start(ctx, req.Msg.GetOptions(), &skerryv1.HeldRequest{Request: &skerryv1.HeldRequest_Command{Command: req.Msg}})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.RunCommandResponse{Execution: res.execution}), nil
}

func (s *ExecutionService) start(ctx context.Context, opts *skerryv1.RunOptions, req *skerryv1.HeldRequest) (_ *started, err error) {
	if opts.GetNpu() > 0 && !auth.Caller(ctx).May(skerryv1.PermissionNPU) {
		return nil, auth.NoPermission(skerryv1.PermissionNPU)
	}
	if opts.GetInstance() != "" {
		res, err := InstanceRouter{s.Router}.run(ctx, launch{body: req})
		if err == nil {
			s.Seen.Saw(ctx, res.execution)
		}
		return res, err
	}
	w := Request{runner: opts.GetRunner(), field: "options.runner", npu: opts.GetNpu(), prefix: "options.", executes: true}
	if w.selector, err = Conditions(opts.GetRunnerSelector(), "options.runnerSelector"); err != nil {
		return nil, err
	}
	if w.needs, err = needsOf(ctx, w.prefix, opts); err != nil {
		return nil, err
	}
	home, runner := s.locateJoined(ctx, opts.GetJoin())
	namesAnother := w.runner != "" && w.runner != home
	if runner != "" && !namesAnother {
		if caller := auth.Caller(ctx); !caller.Allows(runner) { // the token reaches the execution through its home
			return nil, caller.OutOfScope(runner, "options.join")
		}
		w.runner = home
		w.joins = runner
	}
	return s.Launcher.start(ctx, w, req)
}

// locateJoined returns the home of the workspace that has one of the caller's executions, and the runner of that execution.
// Both are "" for any other id, which the command's runner then refuses.
func (s *ExecutionService) locateJoined(ctx context.Context, id string) (home, runner string) {
	if id == "" {
		return "", ""
	}
	joined, err := s.Executions.RouteOwnExecution(ctx, id)
	if err != nil || s.Store.Read().WorkspaceOf(joined.Workspace.GetAgent(), joined.Link.Name) == nil {
		return "", ""
	}
	return homeName(s.Store.Read(), joined.Workspace.GetAgent(), joined.Link.Name), joined.Link.Name
}

// CancelExecution implements ExecutionServiceHandler.
func (s *ExecutionService) CancelExecution(ctx context.Context, req *connect.Request[skerryv1.CancelExecutionRequest]) (*connect.Response[skerryv1.CancelExecutionResponse], error) {
	res, err := s.cancelAt(ctx, req.Msg, s.Executions.routeExecution)
	// An admin with a workspace on that runner hears of it from the runner.
	foreign := problem.Of(err).GetReason() == problem.NotFound && auth.Caller(ctx).Role == skerryv1.RoleAdmin
	if foreign {
		res, err = s.cancelAt(ctx, req.Msg, s.Executions.routeForeign)
	}
	switch {
	case err != nil:
		return nil, err
	case foreign:
		res.Msg.Execution = skerryv1.Outline(res.Msg.GetExecution())
	default:
		s.Seen.Saw(ctx, res.Msg.GetExecution())
	}
	return res, nil
}

func (s *ExecutionService) cancelAt(ctx context.Context, req *skerryv1.CancelExecutionRequest, find func(context.Context, string) (Target, error)) (*connect.Response[skerryv1.CancelExecutionResponse], error) {
	to, err := s.Executions.route(ctx, ids.Execution, executionCall{request: req, id: req.GetExecutionId(), find: find})
	if err != nil {
		return nil, err
	}
	return Forward(ctx, to, req, to.Link.Executions.CancelExecution, Repeatable)
}

// ListExecutions implements ExecutionServiceHandler. It merges the answers of
// the agent's runners: ids sort by time, and the page token is the last id
// given, whichever runner it came from. A runner that cannot be asked fails the
// call unless the caller accepts a partial list.
func (s *ExecutionService) ListExecutions(ctx context.Context, req *connect.Request[skerryv1.ListExecutionsRequest]) (*connect.Response[skerryv1.ListExecutionsResponse], error) {
	ask, err := pageRequest(req.Msg)
	if err != nil {
		return nil, err
	}
	if ask.GetInstance() != "" {
		to, err := InstanceRouter{s.Router}.Route(ctx, "instance", ask.GetInstance())
		if err != nil {
			return nil, err
		}
		return Forward(ctx, to, ask, to.Link.Executions.ListExecutions, Reads)
	}
	find := s.Router.runnersToAsk
	if ask.GetEverybody() {
		find = s.allRunners
	}
	asked, err := find(ctx, ask.GetRunner())
	if err != nil {
		return nil, err
	}
	asked, outdated, err := s.withoutOutdated(asked, ask)
	if err != nil {
		return nil, err
	}
	partial := ask.GetRunner() == "" && (ask.GetEverybody() || req.Msg.GetAllowPartial())
	pages, missing, err := FanOut(ctx, asked, partial, func(ctx context.Context, ws *raftlogv1.Workspace) (*skerryv1.ListExecutionsResponse, error) {
		return s.askInScope(ctx, ws, ask)
	})
	if rpcerr.RunnerGone(err) && ask.GetRunner() == "" {
		e := rpcerr.From(err)
		e.Remedy = "repeat the call when it is up again, name another runner, or set allowPartial"
		return nil, e
	}
	if err != nil {
		return nil, err
	}
	if ask.GetEverybody() {
		pages = append(pages, waitingPage(s.Executions.Held, ask))
	}
	out := mergePages(pages, int(ask.GetLimit()))
	// Whether a held execution is still queued is for its pilot to say.
	out.Executions = slices.DeleteFunc(out.Executions, func(e *skerryv1.Execution) bool {
		return s.Executions.describe(ctx, e) && ask.GetState() == skerryv1.StateQueued && s.Store.Read().Pilot(e.GetRunner()) == nil
	})
	out.UnreachableRunners = slices.Sorted(slices.Values(append(missing, outdated...)))
	res := connect.NewResponse(out)
	if everybody.AsksForEnded(ask) {
		res.Header().Set(everybody.HeaderEnded, "1")
	}
	return res, nil
}

// withoutOutdated takes out the runners that would return an empty list because they are too old.
// It refuses a request that names one.
func (s *ExecutionService) withoutOutdated(asked []*raftlogv1.Workspace, ask *skerryv1.ListExecutionsRequest) (able []*raftlogv1.Workspace, outdated []string, _ error) {
	if !everybody.AsksForEnded(ask) {
		return asked, nil, nil
	}
	for _, at := range asked {
		switch link := s.Router.Links.Get(at.GetRunner()); {
		case link == nil || link.ListsEnded():
			able = append(able, at)
		case ask.GetRunner() != "":
			return nil, nil, TooOld(link, "state", "a list of all agents' ended executions")
		default:
			outdated = append(outdated, link.Name)
		}
	}
	return able, outdated, nil
}

// pageRequest checks req and fills in the limit.
func pageRequest(req *skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsRequest, error) {
	out := &skerryv1.ListExecutionsRequest{State: req.GetState(), Runner: req.GetRunner(), Limit: cmp.Or(req.GetLimit(), defaultExecutions), PageToken: req.GetPageToken(), Everybody: req.GetEverybody(),
		Instance: req.GetInstance(), Pid: req.GetPid()}
	if req.GetInstance() == "" && req.GetPid() != 0 || req.GetInstance() != "" && (req.GetEverybody() || req.GetRunner() != "") {
		return nil, problem.Invalid("instance", "set it for pid, and leave out everybody and runner", "does not fit the other fields")
	}
	if out.GetLimit() > maxExecutions {
		return nil, problem.Limit("limit", "200 executions", "request fewer and use nextPageToken")
	}
	if out.GetPageToken() != "" {
		if _, err := ids.Parse(ids.Execution, out.GetPageToken()); err != nil {
			return nil, rpcerr.BadPageToken()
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
// Runners that were removed are not asked, nor those that the token is not for, except visited ones.
func (c *Router) runnersToAsk(ctx context.Context, runner string) ([]*raftlogv1.Workspace, error) {
	view, id := c.Store.Read(), auth.Caller(ctx)
	if runner == "" {
		all := withStorage(view, id.Subject, append(withHomes(view, view.WorkspacesOfAgent(id.Subject)), c.formerWorkspaces(view, id.Subject)...))
		return slices.DeleteFunc(withHosts(c, id.Subject, all), func(ws *raftlogv1.Workspace) bool {
			return ws.GetLost() || ws.GetRestore() != nil || !mayList(id, ws)
		}), nil
	}
	if err := CheckRunner(view, id, runner, "runner"); err != nil {
		return nil, err
	}
	if away := view.WorkspaceNamed(id.Subject, runner); away.GetVisitHome() != "" {
		return withHomes(view, []*raftlogv1.Workspace{away}), nil
	}
	if ws := recordsOn(c, id.Subject, runner); ws != nil && !ws.GetLost() && ws.GetRestore() == nil {
		return []*raftlogv1.Workspace{ws}, nil
	}
	return nil, nil
}

// allRunners gives a place at each runner, or at the named one, for admins.
func (s *ExecutionService) allRunners(ctx context.Context, runner string) (asked []*raftlogv1.Workspace, err error) {
	id, view := auth.Caller(ctx), s.Store.Read()
	if id.Role != skerryv1.RoleAdmin {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the executions of all agents")
	}
	if runner != "" && view.Runner(runner) == nil {
		return nil, UnknownRunner(view, id, runner, "runner")
	}
	for _, r := range view.Runners() {
		if runner == "" || r.GetName() == runner {
			asked = append(asked, &raftlogv1.Workspace{Agent: id.Subject, Runner: r.GetName()})
		}
	}
	return asked, nil
}

// askInScope is ask without the executions that the caller's token hides. It reads on until the page is full.
func (s *ExecutionService) askInScope(ctx context.Context, ws *raftlogv1.Workspace, ask *skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsResponse, error) {
	if ask.GetEverybody() {
		return s.ask(ctx, ws, ask)
	}
	out, next := &skerryv1.ListExecutionsResponse{}, proto.CloneOf(ask)
	hidden := func(e *skerryv1.Execution) bool { return outOfScope(ctx, s.Store.Read(), ws.GetRunner(), e) }
	for {
		page, err := s.ask(ctx, ws, next)
		if err != nil {
			return nil, err
		}
		out.Executions = append(out.Executions, slices.DeleteFunc(page.GetExecutions(), hidden)...)
		out.NextPageToken = page.GetNextPageToken()
		if out.GetNextPageToken() == "" || len(out.GetExecutions()) >= int(ask.GetLimit()) {
			return out, nil
		}
		next.PageToken = out.GetNextPageToken()
	}
}

func (s *ExecutionService) ask(ctx context.Context, ws *raftlogv1.Workspace, ask *skerryv1.ListExecutionsRequest) (*skerryv1.ListExecutionsResponse, error) {
	to, err := s.Router.Reach(ws)
	if err != nil {
		return nil, err
	}
	res, err := Forward(ctx, to, ask, to.Link.Executions.ListExecutions, Reads)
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
	out.Executions = withoutCopies(out.Executions, func(e *skerryv1.Execution) *skerryv1.Execution { return e })
	out.Executions, out.NextPageToken = NewestPage(out.Executions, limit, more)
	return out
}

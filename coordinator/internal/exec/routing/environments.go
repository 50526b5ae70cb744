package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// EnvironmentService implements skerry.v1.EnvironmentService: it routes by the runner that an id
// carries, and the runner does the work and knows whose an environment is.
type EnvironmentService struct {
	rpc.UnimplementedEnvironmentServiceHandler // forwarded by rule
	Store                                      statestore.Store
	Grants                                     grants
	Router                                     *Router
	Launcher                                   *Launcher
}

func begun[Req, Res any](ctx context.Context, c *Router, to Target, key string, msg *Req, call unary[Req, Res]) (*connect.Response[Res], error) {
	if err := checkStartOnVisit(ctx, to); err != nil {
		return nil, err
	}
	end, err := c.beginStart(&to, key != "")
	if err != nil {
		return nil, err
	}
	defer end()
	to.terms = c.changeTerms(to.Workspace)
	res, err := Forward(ctx, to, msg, call, ByKey(key))
	if err == nil {
		nameHomeIn(to.Workspace, res.Msg)
	}
	return res, err
}

// ListEnvironments implements EnvironmentServiceHandler. An agent that has no
// runner yet has no environments.
func (s *EnvironmentService) ListEnvironments(ctx context.Context, req *connect.Request[skerryv1.ListEnvironmentsRequest]) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
	id, view, name := auth.Caller(ctx), s.Store.Read(), req.Msg.GetRunner()
	if name != "" && !id.Allows(name) {
		return nil, id.OutOfScope(name, "runner")
	}
	name = cmp.Or(name, usualRunner(view, id))
	if name == "" {
		return connect.NewResponse(&skerryv1.ListEnvironmentsResponse{}), nil
	}
	if ws := view.Pooled(id.Subject); ws != nil && namesPool(view, name) {
		name = ws.GetRunner()
	}
	if view.Runner(name) == nil {
		return nil, UnknownRunner(view, id, name, "runner")
	}
	if err := s.Router.environments().checkKept(name); err != nil { // the runner that its workspace visits may keep some
		return nil, err
	}
	return s.Router.environments().listEnvironments(ctx, name)
}

// CreateEnvironment implements EnvironmentServiceHandler.
func (s *EnvironmentService) CreateEnvironment(ctx context.Context, req *connect.Request[skerryv1.CreateEnvironmentRequest]) (*connect.Response[skerryv1.CreateEnvironmentResponse], error) {
	if err := s.Launcher.Prepare(ctx, req.Msg.GetRunner()); err != nil {
		return nil, err
	}
	if err := s.Router.environments().recallForBase(ctx, req.Msg); err != nil {
		return nil, err
	}
	route := func(ctx context.Context) (Target, error) { return s.Router.environments().routeCreation(ctx, req.Msg) }
	to, err := s.Router.environments().routeChange(ctx, req.Msg.GetIdempotencyKey(), route)
	if err != nil {
		return nil, err
	}
	return begun(ctx, s.Router, to, req.Msg.GetIdempotencyKey(), req.Msg, to.Link.Environments.CreateEnvironment)
}

// routeCreation finds the runner of a new environment, and replaces the name of its base with the id.
func (c environmentRouter) routeCreation(ctx context.Context, req *skerryv1.CreateEnvironmentRequest) (Target, error) {
	w := Request{runner: req.GetRunner(), field: "runner", executes: true}
	if req.GetBase() != "" {
		var err error
		if w.runner, err = c.resolveBase(ctx, req, w); err != nil {
			return Target{}, err
		}
	}
	to, err := c.Router.routeRunner(ctx, w)
	if err != nil {
		return Target{}, err
	}
	if err := c.checkKept(state.HomeOf(to.Workspace)); err != nil {
		return Target{}, err
	}
	if asksForStarter(req) {
		return c.starterBuilder(to)
	}
	return to, nil
}

// resolveBase replaces the name of a request's base with the id, and returns the runner that the request names or implies.
// It leaves the gate again, because that runner's visitor may have to leave.
func (c environmentRouter) resolveBase(ctx context.Context, req *skerryv1.CreateEnvironmentRequest, w Request) (runner string, err error) {
	const field = "base"
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	id, err := c.usedEnvironmentID(ctx, field, req.GetBase(), w)
	if err != nil {
		return "", err
	}
	req.Base = id
	if w.runner != "" {
		return w.runner, c.checkNotOfVisited(ctx, field, id, w.runner)
	}
	found, err := c.locate(ctx, ids.Environment, field, id)
	if err != nil {
		return "", err
	}
	agent := auth.Caller(ctx).Subject
	to, err := c.usedAt(ctx, found, field, id)
	if err == nil {
		return found.selectedBy(agent, to), nil
	}
	// A repeat finds its result in the caller's workspace there, although the base is gone.
	ws := c.Router.Store.Read().WorkspaceOf(agent, found.Link.Name)
	if ws != nil && req.GetIdempotencyKey() != "" && problem.Of(err).GetReason() == problem.NotFound {
		return state.HomeOf(ws), nil
	}
	return "", err
}

// checkNotOfVisited returns an error for an environment that the caller's workspace of a runner can reach only because it is on a visit.
func (c environmentRouter) checkNotOfVisited(ctx context.Context, field, id, home string) error {
	agent := auth.Caller(ctx).Subject
	ws := c.Router.Store.Read().WorkspaceNamed(agent, home)
	if ws.GetVisitHome() == "" {
		return nil
	}
	found, _ := c.locate(ctx, ids.Environment, field, id) // the runner refuses one that is gone, unless the call is a repeat
	if found.Link != nil && !found.absent && found.selectedBy(agent, found.Target) == ws.GetRunner() {
		return missingByID(ids.Environment, field)
	}
	return nil
}

// checkKept returns an error if a permanent runner is known to keep no environments. One that is created during a visit could not return to it.
func (c environmentRouter) checkKept(runner string) error {
	l := c.Router.Links.Get(runner)
	if l == nil || c.Router.Store.Read().PoolRunner(runner) {
		return nil
	}
	if serves := l.Inventory().Serves; len(serves) == 0 || slices.Contains(serves, skerryv1.PermissionEnvironments) {
		return nil
	}
	return environmentsOff(runner)
}

func environmentsOff(runner string) error {
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the runner's admin (environments.enabled)",
		"runner %q keeps no environments: they are turned off", runner)
}

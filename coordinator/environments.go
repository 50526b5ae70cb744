package coordinator

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// environmentService is EnvironmentService: it routes by the runner that an id
// carries, and the runner does the work and knows whose an environment is.
type environmentService struct {
	rpc.UnimplementedEnvironmentServiceHandler // forwarded by rule
	c                                          *Coordinator
}

// reachRunner is a target on a runner where the caller need not have a workspace.
func (c *Coordinator) reachRunner(ctx context.Context, runner string) (target, error) {
	live := c.links.open(runner)
	if live == nil {
		return target{}, unreachable(runner)
	}
	ws := workspaceAt(c.state.Read(), caller(ctx).subject, runner)
	if ws == nil {
		ws = &raftlogv1.Workspace{Agent: caller(ctx).subject, Runner: runner}
	}
	return target{link: live, workspace: ws}, nil
}

func begun[Req, Res any](ctx context.Context, c *Coordinator, to target, key string, msg *Req, call unary[Req, Res]) (*connect.Response[Res], error) {
	end, err := c.beginStart(&to, key != "")
	if err != nil {
		return nil, err
	}
	defer end()
	return forward(ctx, to, msg, call, byKey(key))
}

// ListEnvironments implements EnvironmentServiceHandler. An agent that has no
// runner yet has no environments.
func (s environmentService) ListEnvironments(ctx context.Context, req *connect.Request[skerryv1.ListEnvironmentsRequest]) (*connect.Response[skerryv1.ListEnvironmentsResponse], error) {
	id, view, name := caller(ctx), s.c.state.Read(), req.Msg.GetRunner()
	if name != "" && !id.allows(name) {
		return nil, id.outOfScope(name, "runner")
	}
	if name == "" {
		name = usualRunner(view, id)
	}
	if name == "" {
		return connect.NewResponse(&skerryv1.ListEnvironmentsResponse{}), nil
	}
	if view.Runner(name) == nil {
		return nil, unknownRunner(view, id, name, "runner")
	}
	if err := usable(s.c.awaitRestore(ctx, view.WorkspaceOf(id.subject, name), restoreWait)); err != nil {
		return nil, err
	}
	to, err := s.c.reachRunner(ctx, name)
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.ListEnvironments, reads)
}

// CreateEnvironment implements EnvironmentServiceHandler.
func (s environmentService) CreateEnvironment(ctx context.Context, req *connect.Request[skerryv1.CreateEnvironmentRequest]) (*connect.Response[skerryv1.CreateEnvironmentResponse], error) {
	w := wish{runner: req.Msg.GetRunner(), field: "runner"}
	if base := req.Msg.GetBase(); base != "" && w.runner == "" {
		to, err := s.c.routeByID(ctx, ids.Environment, "base", base)
		if err != nil {
			return nil, err
		}
		w.runner = to.workspace.GetRunner()
	}
	to, err := s.c.routeRunner(ctx, w)
	if err != nil {
		return nil, err
	}
	return begun(ctx, s.c, to, req.Msg.GetIdempotencyKey(), req.Msg, to.link.environments.CreateEnvironment)
}

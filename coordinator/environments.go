package coordinator

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// environmentService is EnvironmentService: it routes by the runner that an id
// carries, and the runner does the work and knows whose an environment is.
type environmentService struct{ c *Coordinator }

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

// changed makes a call that begins a change.
func changed[Req, Res any](ctx context.Context, c *Coordinator, kind ids.Kind, field, id, key string, msg *Req, call func(*runnerLink) unary[Req, Res]) (*connect.Response[Res], error) {
	to, err := c.routeByID(ctx, kind, field, id)
	if err != nil {
		return nil, err
	}
	return begun(ctx, c, to, key, msg, call)
}

func begun[Req, Res any](ctx context.Context, c *Coordinator, to target, key string, msg *Req, call func(*runnerLink) unary[Req, Res]) (*connect.Response[Res], error) {
	end, err := c.beginStart(&to, key != "")
	if err != nil {
		return nil, err
	}
	defer end()
	e := effect{changes: true, remedy: "look at the environment's history before you repeat the call; with an idempotencyKey repeating is safe"}
	if key != "" {
		e = keyed
	}
	return forward(ctx, to, msg, call(to.link), e)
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
	return begun(ctx, s.c, to, req.Msg.GetIdempotencyKey(), req.Msg, func(l *runnerLink) unary[skerryv1.CreateEnvironmentRequest, skerryv1.CreateEnvironmentResponse] {
		return l.environments.CreateEnvironment
	})
}

// InstallPackages implements EnvironmentServiceHandler.
func (s environmentService) InstallPackages(ctx context.Context, req *connect.Request[skerryv1.InstallPackagesRequest]) (*connect.Response[skerryv1.InstallPackagesResponse], error) {
	return changed(ctx, s.c, ids.Environment, "environmentId", req.Msg.GetEnvironmentId(), req.Msg.GetIdempotencyKey(), req.Msg, func(l *runnerLink) unary[skerryv1.InstallPackagesRequest, skerryv1.InstallPackagesResponse] {
		return l.environments.InstallPackages
	})
}

// UninstallPackages implements EnvironmentServiceHandler.
func (s environmentService) UninstallPackages(ctx context.Context, req *connect.Request[skerryv1.UninstallPackagesRequest]) (*connect.Response[skerryv1.UninstallPackagesResponse], error) {
	return changed(ctx, s.c, ids.Environment, "environmentId", req.Msg.GetEnvironmentId(), req.Msg.GetIdempotencyKey(), req.Msg, func(l *runnerLink) unary[skerryv1.UninstallPackagesRequest, skerryv1.UninstallPackagesResponse] {
		return l.environments.UninstallPackages
	})
}

// RebuildEnvironment implements EnvironmentServiceHandler.
func (s environmentService) RebuildEnvironment(ctx context.Context, req *connect.Request[skerryv1.RebuildEnvironmentRequest]) (*connect.Response[skerryv1.RebuildEnvironmentResponse], error) {
	return changed(ctx, s.c, ids.Environment, "environmentId", req.Msg.GetEnvironmentId(), req.Msg.GetIdempotencyKey(), req.Msg, func(l *runnerLink) unary[skerryv1.RebuildEnvironmentRequest, skerryv1.RebuildEnvironmentResponse] {
		return l.environments.RebuildEnvironment
	})
}

// GetRevision implements EnvironmentServiceHandler.
func (s environmentService) GetRevision(ctx context.Context, req *connect.Request[skerryv1.GetRevisionRequest]) (*connect.Response[skerryv1.GetRevisionResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Revision, "revisionId", req.Msg.GetRevisionId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.GetRevision, reads)
}

// ListRevisions implements EnvironmentServiceHandler.
func (s environmentService) ListRevisions(ctx context.Context, req *connect.Request[skerryv1.ListRevisionsRequest]) (*connect.Response[skerryv1.ListRevisionsResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Environment, "environmentId", req.Msg.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.ListRevisions, reads)
}

// DiffRevisions implements EnvironmentServiceHandler.
func (s environmentService) DiffRevisions(ctx context.Context, req *connect.Request[skerryv1.DiffRevisionsRequest]) (*connect.Response[skerryv1.DiffRevisionsResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Revision, "before", req.Msg.GetBefore())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.DiffRevisions, reads)
}

// RollbackEnvironment implements EnvironmentServiceHandler.
func (s environmentService) RollbackEnvironment(ctx context.Context, req *connect.Request[skerryv1.RollbackEnvironmentRequest]) (*connect.Response[skerryv1.RollbackEnvironmentResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Environment, "environmentId", req.Msg.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.RollbackEnvironment, repeatable)
}

// ExportEnvironment implements EnvironmentServiceHandler.
func (s environmentService) ExportEnvironment(ctx context.Context, req *connect.Request[skerryv1.ExportEnvironmentRequest]) (*connect.Response[skerryv1.ExportEnvironmentResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Environment, "environmentId", req.Msg.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.ExportEnvironment, reads)
}

// PinRevision implements EnvironmentServiceHandler.
func (s environmentService) PinRevision(ctx context.Context, req *connect.Request[skerryv1.PinRevisionRequest]) (*connect.Response[skerryv1.PinRevisionResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Revision, "revisionId", req.Msg.GetRevisionId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.PinRevision, repeatable)
}

// CancelChange implements EnvironmentServiceHandler.
func (s environmentService) CancelChange(ctx context.Context, req *connect.Request[skerryv1.CancelChangeRequest]) (*connect.Response[skerryv1.CancelChangeResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Revision, "revisionId", req.Msg.GetRevisionId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.CancelChange, repeatable)
}

// DeleteEnvironment implements EnvironmentServiceHandler.
func (s environmentService) DeleteEnvironment(ctx context.Context, req *connect.Request[skerryv1.DeleteEnvironmentRequest]) (*connect.Response[skerryv1.DeleteEnvironmentResponse], error) {
	to, err := s.c.routeByID(ctx, ids.Environment, "environmentId", req.Msg.GetEnvironmentId())
	if err != nil {
		return nil, err
	}
	return forward(ctx, to, req.Msg, to.link.environments.DeleteEnvironment, repeatable)
}

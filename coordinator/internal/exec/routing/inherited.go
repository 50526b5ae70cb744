package routing

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// routeForUse finds the runner on which the caller can run something in an environment. Another agent's environment
// that has left on a visit is used at its home, which keeps a copy, unless that copy is outdated.
func (c environmentRouter) routeForUse(ctx context.Context, field, id string) (Target, error) {
	found, err := c.locate(ctx, ids.Environment, field, id)
	if err != nil {
		return Target{}, err
	}
	return c.usedAt(ctx, found, field, id)
}

// usedAt is routeForUse for an environment that is located.
func (c environmentRouter) usedAt(ctx context.Context, found located, field, id string) (Target, error) {
	caller := auth.Caller(ctx).Subject
	recorded := c.Router.Store.Read().WorkspaceWith(id)
	foreign := found.environment == nil && recorded.GetVisitHome() != "" && recorded.GetAgent() != caller
	if foreign || found.absent { // the runner would refuse it only after it has got a workspace for the caller
		return Target{}, missingByID(ids.Environment, field)
	}
	if found.owner.GetVisitHome() == "" || found.owner.GetAgent() == caller {
		return found.Target, nil
	}
	kept, err := c.usableAt(ctx, found.owner.GetVisitHome(), ids.Environment, id)
	if err != nil {
		return Target{}, err
	}
	if kept != nil && kept.GetHead() == found.environment.GetHead() {
		return c.Router.reachRunner(ctx, found.owner.GetVisitHome())
	}
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call after that visit has ended",
		"the environment was created or changed while its owner's workspace visits runner %q", found.owner.GetRunner())
	e.Field = field
	return Target{}, e.Retry()
}

// checkNotSeparated refuses to start a new workspace unasked on the runner of another agent's environment,
// if a migration of either agent may have separated the two. owner is that agent's workspace, or nil.
func checkNotSeparated(view state.Reader, agent string, owner *raftlogv1.Workspace, field, runner string) error {
	own := view.WorkspacesOfAgent(agent)
	if owner == nil || owner.GetAgent() == agent || len(own) == 0 || view.PoolRunner(runner) || view.WorkspaceNamed(agent, runner) != nil {
		return nil
	}
	migrated := func(ws *raftlogv1.Workspace) bool { return MadeOn(view, ids.Workspace, ws.GetId()) != state.HomeOf(ws) }
	if !migrated(owner) && !slices.ContainsFunc(own, migrated) {
		return nil
	}
	return problem.Invalid(field, "ask an admin to move your workspace there, or name runner "+runner+" to start a new, empty workspace",
		"the environment is on runner %q with its owner's workspace, and yours is on runner %q", runner, state.HomeOf(own[0]))
}

package routing

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
)

// routeForUse finds the runner on which the caller can run something in an environment. Another agent's environment
// that has left on a visit is used at its home, which keeps a copy, unless that copy is outdated.
func (c environmentRouter) routeForUse(ctx context.Context, field, id string) (Target, error) {
	found, err := c.locate(ctx, ids.Environment, field, id)
	if err != nil {
		return Target{}, err
	}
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

// checkOwnerStayed refuses to start a new workspace unasked for an agent that has one, only because
// another agent's environment has migrated to a runner.
func checkOwnerStayed(view state.Reader, agent, field, id, runner string) error {
	owner, own := view.WorkspaceWith(id), view.WorkspacesOfAgent(agent)
	migrated := owner != nil && owner.GetAgent() != agent && MadeOn(view, ids.Workspace, owner.GetId()) != runner
	if !migrated || len(own) == 0 || view.PoolRunner(runner) || view.WorkspaceNamed(agent, runner) != nil {
		return nil
	}
	return problem.Invalid(field, "ask an admin to move your workspace there, or name runner "+runner+" to start a new, empty workspace",
		"the environment has moved to runner %q with its owner's workspace, and yours is on runner %q", runner, state.HomeOf(own[0]))
}

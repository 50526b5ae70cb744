package routing

import (
	"cmp"
	"context"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// routeForUse finds the runner on which the caller can run something in an environment. An inherited environment
// that has left on a visit is used at its home, which keeps a copy, unless that copy is outdated.
func (c environmentRouter) routeForUse(ctx context.Context, field, id string) (Target, error) {
	if err := c.awaitOwner(ctx, id); err != nil {
		return Target{}, err
	}
	found, err := c.routeByID(ctx, ids.Environment, field, id)
	if err != nil {
		return Target{}, err
	}
	view, caller := c.Router.Store.Read(), auth.Caller(ctx).Subject
	recorded := view.WorkspaceWith(id)
	// The id of an environment that was created on a visit is recorded only at the next move.
	owner := cmp.Or(recorded, view.WorkspaceOf(view.Root(caller), found.Link.Name))
	if owner.GetVisitHome() == "" || owner.GetAgent() == caller {
		return found, nil
	}
	current, err := c.inherited(ctx, found, id)
	if err != nil || current == nil && recorded == nil {
		return found, err
	}
	if current == nil {
		return Target{}, cmp.Or[error](Usable(c.Router.Store.Read().Workspace(recorded.GetId())), missingByID(ids.Environment, field))
	}
	home, err := c.Router.reachRunner(ctx, owner.GetVisitHome())
	if err != nil {
		return Target{}, err
	}
	if kept, err := c.inherited(ctx, home, id); err != nil || kept != nil && kept.GetHead() == current.GetHead() {
		return home, err
	}
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call after that visit has ended",
		"the environment was created or changed while its owner's workspace visits runner %q", owner.GetRunner())
	e.Field = field
	return Target{}, e.Retry()
}

// awaitOwner waits for a move of the workspace that has an environment, if the caller may use that without owning it.
// A workspace that returns counts as at home before its environments have arrived.
func (c environmentRouter) awaitOwner(ctx context.Context, id string) error {
	view, caller := c.Router.Store.Read(), auth.Caller(ctx)
	ws := view.WorkspaceWith(id)
	mayUse := caller.Role == skerryv1.RoleAdmin || ws.GetAgent() == view.Root(caller.Subject)
	if !ws.GetRestore().GetVisit() || ws.GetAgent() == caller.Subject || !mayUse {
		return nil
	}
	return c.awaitMove(ctx, ws)
}

// inherited returns another agent's environment as a runner has it, or nil if it is shared or the caller may not use it.
// Admins may use any, and other agents the inherited ones of their top-level agent.
func (c environmentRouter) inherited(ctx context.Context, at Target, id string) (*skerryv1.Environment, error) {
	caller := auth.Caller(ctx)
	// A runner shows an environment only to its owner and to admins.
	at.Workspace = &raftlogv1.Workspace{Agent: c.Router.Store.Read().Root(caller.Subject), Runner: at.Link.Name}
	res, err := Forward(ctx, at, &skerryv1.ListRevisionsRequest{EnvironmentId: id}, at.Link.Environments.ListRevisions, Reads)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil, nil
	}
	e := msgOf(res).GetEnvironment()
	if e.GetShared() || caller.Role != skerryv1.RoleAdmin && !strings.HasPrefix(e.GetName(), skerryv1.InheritedPrefix) {
		return nil, err
	}
	return e, err
}

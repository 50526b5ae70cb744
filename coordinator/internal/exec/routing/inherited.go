package routing

import (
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
	away, err := c.routeByID(ctx, ids.Environment, field, id)
	owner := c.Router.Store.Read().WorkspaceWith(id)
	if err != nil || owner.GetVisitHome() == "" || owner.GetAgent() == auth.Caller(ctx).Subject {
		return away, err
	}
	current, err := c.inherited(ctx, away, id)
	if err != nil {
		return Target{}, err
	}
	home, err := c.Router.reachRunner(ctx, owner.GetVisitHome())
	if err != nil {
		return Target{}, err
	}
	kept, err := c.inherited(ctx, home, id)
	if err != nil || kept.GetHead() == current.GetHead() { // the home refuses one that the caller may not use
		return home, err
	}
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call after that visit has ended",
		"the environment was changed while its owner's workspace visits runner %q", owner.GetRunner())
	e.Field = field
	return Target{}, e.Retry()
}

// inherited returns another agent's environment as a runner has it, or nil if the caller may not use it.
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
	if caller.Role != skerryv1.RoleAdmin && !strings.HasPrefix(e.GetName(), skerryv1.InheritedPrefix) {
		return nil, err
	}
	return e, err
}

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

// routeForUse finds the runner on which the caller can run something in an environment. It refuses an ancestor's
// environment that has left on a visit, because the caller's files are not there.
func (c environmentRouter) routeForUse(ctx context.Context, field, id string) (Target, error) {
	away, err := c.routeByID(ctx, ids.Environment, field, id)
	owner := c.Router.Store.Read().WorkspaceWith(id)
	if err != nil || owner.GetVisitHome() == "" || owner.GetAgent() == auth.Caller(ctx).Subject {
		return away, err
	}
	head, err := c.inheritedHead(ctx, away, id)
	if err != nil || head == "" { // the runner refuses it
		return away, err
	}
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call after that visit has ended",
		"the environment is on a visit to runner %q, with its owner's workspace", owner.GetRunner())
	e.Field = field
	return Target{}, e.Retry()
}

// inheritedHead returns the current revision on a runner of an environment that an ancestor of the caller
// shares with its descendants. It returns "" for any other. A runner lists an environment only for its owner.
func (c environmentRouter) inheritedHead(ctx context.Context, at Target, id string) (string, error) {
	view := c.Router.Store.Read()
	for owner := view.Agent(auth.Caller(ctx).Subject).GetParent(); owner != ""; owner = view.Agent(owner).GetParent() {
		at.Workspace = &raftlogv1.Workspace{Agent: owner, Runner: at.Link.Name}
		res, err := Forward(ctx, at, &skerryv1.ListEnvironmentsRequest{}, at.Link.Environments.ListEnvironments, Reads)
		if err != nil {
			return "", err
		}
		for _, e := range res.Msg.GetEnvironments() {
			if e.GetId() == id && strings.HasPrefix(e.GetName(), skerryv1.InheritedPrefix) {
				return e.GetHead(), nil
			}
		}
	}
	return "", nil
}

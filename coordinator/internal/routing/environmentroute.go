package routing

import (
	"cmp"
	"context"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/rpcerr"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// routeByID finds the runner of an environment, a revision or an output: the one
// that its workspace moved to, or else the one whose number the id carries. Ids
// that are malformed, or of runners that are unknown or not for the token, all get
// the same error.
func (c *Router) routeByID(ctx context.Context, kind ids.Kind, field, text string) (Target, error) {
	missing := problem.Missing(field, "no such %s", map[ids.Kind]string{ids.Environment: "environment", ids.Revision: "revision", ids.Output: "output"}[kind])
	id, err := ids.Parse(kind, text)
	if err != nil {
		return Target{}, missing
	}
	runner := c.Store.Read().RunnerByNumber(id.Runner()).GetName()
	if kind == ids.Output {
		runner = Pooling(c).holderOf(ctx, id)
	} else if runner, err = c.environmentHome(ctx, text, runner); err != nil {
		return Target{}, err
	}
	if runner == "" || !auth.Caller(ctx).Allows(runner) {
		return Target{}, missing
	}
	return c.reachRunner(ctx, runner)
}

// environmentHome returns the runner that has an environment or revision that was
// created on origin. It fails if the caller's workspace there is lost or moving.
func (c *Router) environmentHome(ctx context.Context, id, origin string) (string, error) {
	view, agent := c.Store.Read(), auth.Caller(ctx).Subject
	// Ids are recorded at the end of a move, so wait for one that may carry this id.
	ws := view.WorkspaceWith(id)
	if ws == nil {
		ws = view.WorkspaceOf(agent, origin)
	}
	if ws == nil {
		ws = movedFrom(view, agent, origin)
	}
	if ws == nil && (origin == "" || view.PoolRunner(origin)) {
		ws = view.Pooled(agent)
	}
	if ws.GetAgent() == agent {
		ws, err := c.Admit(ctx, ws)
		if err = cmp.Or(err, Usable(ws)); err != nil {
			return "", err
		}
	}
	if ws := c.Store.Read().WorkspaceWith(id); ws != nil {
		return ws.GetRunner(), nil
	}
	return origin, nil
}

// movedFrom returns an agent's workspace that left a runner, unless the agent has
// another one there.
func movedFrom(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	if view.WorkspaceOf(agent, runner) != nil {
		return nil
	}
	if b := view.BranchOf(agent, runner); b != nil {
		return view.Workspace(b.GetWorkspace())
	}
	// A workspace that its runner lost leaves no branch.
	for _, ws := range view.WorkspacesOfAgent(agent) {
		if id, err := ids.Parse(ids.Workspace, ws.GetId()); err == nil && id.Runner() == view.Runner(runner).GetNumber() {
			return ws
		}
	}
	return nil
}

// environmentRunner is where a command that uses an environment runs. named is
// the runner that the call names; "" for none.
func (c *Router) environmentRunner(ctx context.Context, id, named string) (string, error) {
	const field = "options.environmentId"
	to, err := c.routeByID(ctx, ids.Environment, field, id)
	if err != nil {
		return "", err
	}
	at := to.Workspace.GetRunner()
	if named != "" && named != at {
		return "", problem.Invalid(field, "leave the runner out, or use an environment of "+named, "the environment is on runner %q", at)
	}
	if ws := movedFrom(c.Store.Read(), auth.Caller(ctx).Subject, at); ws != nil && named == "" {
		return "", problem.Invalid(field, "ship the environment to "+ws.GetRunner()+", or name runner "+at+" to start a new, empty workspace there",
			"the workspace moved to runner %q, and this environment of runner %q did not move with it", ws.GetRunner(), at)
	}
	return at, nil
}

// reachRunner is a target on a runner where the caller need not have a workspace.
func (c *Router) reachRunner(ctx context.Context, runner string) (Target, error) {
	live := c.Links.Open(runner)
	if live == nil {
		return Target{}, rpcerr.Unreachable(runner)
	}
	ws := workspaceAt(c.Store.Read(), auth.Caller(ctx).Subject, runner)
	if ws == nil {
		ws = &raftlogv1.Workspace{Agent: auth.Caller(ctx).Subject, Runner: runner}
	}
	return Target{Link: live, Workspace: ws}, nil
}

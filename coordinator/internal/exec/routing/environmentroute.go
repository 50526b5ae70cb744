package routing

import (
	"cmp"
	"context"
	"slices"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// environmentRouter resolves the names and ids of environments to their runners.
type environmentRouter struct{ Router *Router }

func (c *Router) environments() environmentRouter { return environmentRouter{c} }

// routeByID finds the runner of an environment or a revision: the one
// that its workspace moved to, or else the one whose number the id carries. Ids
// that are malformed, or of runners that are unknown or not for the token, all get
// the same error.
func (c environmentRouter) routeByID(ctx context.Context, kind ids.Kind, field, text string) (Target, error) {
	found, err := c.locate(ctx, kind, field, text)
	return found.Target, err
}

// lastKnownAt returns the runner that the coordinator's records give for an id, if the token allows it.
func (c environmentRouter) lastKnownAt(ctx context.Context, kind ids.Kind, field, text string) (Target, error) {
	id, err := ids.Parse(kind, text)
	if err != nil {
		return Target{}, missingByID(kind, field)
	}
	runner, err := c.environmentHome(ctx, text, c.Router.Store.Read().RunnerByNumber(id.Runner()).GetName())
	if err != nil {
		return Target{}, err
	}
	scope, err := c.scopeOf(ctx, kind, text, runner)
	if err != nil {
		return Target{}, err
	}
	if runner == "" || !auth.Caller(ctx).Allows(scope) {
		return Target{}, missingByID(kind, field)
	}
	if err := c.checkKept(runner); err != nil {
		return Target{}, err
	}
	return c.Router.reachRunner(ctx, runner)
}

func missingByID(kind ids.Kind, field string) *problem.Error {
	if kind == ids.Revision {
		return problem.Missing(field, "no such revision").Suggest("use an ID (rev_...) from %s", action.ListRevisions)
	}
	return problem.Missing(field, "no such environment").Suggest("choose a name or ID from %s", action.ListEnvironments)
}

// environmentHome returns the runner that has an environment or revision that was
// created on origin. It fails if the caller's workspace there is lost or moving.
func (c environmentRouter) environmentHome(ctx context.Context, id, origin string) (string, error) {
	view, agent := c.Router.Store.Read(), auth.Caller(ctx).Subject
	// Ids are recorded at the end of a move, so wait for one that may carry this id.
	ws := view.WorkspaceWith(id)
	if ws == nil {
		ws = cmp.Or(view.WorkspaceOf(agent, origin), view.WorkspaceNamed(agent, origin))
	}
	if ws == nil {
		ws = movedFrom(view, agent, origin)
	}
	if ws == nil && (origin == "" || view.PoolRunner(origin)) {
		ws = view.Pooled(agent)
	}
	if ws.GetAgent() == agent {
		ws, err := c.Router.Admit(ctx, ws)
		if err = cmp.Or(err, Usable(ws)); err != nil {
			return "", err
		}
	}
	if ws := c.Router.Store.Read().WorkspaceWith(id); ws != nil {
		return ws.GetRunner(), nil
	}
	return origin, nil
}

// movedFrom returns an agent's workspace that left a runner, unless the agent has
// another one there that is no visitor.
func movedFrom(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	if view.WorkspaceNamed(agent, runner) != nil {
		return nil
	}
	if b := view.BranchOf(agent, runner); b != nil && !b.GetCopy() {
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
func (c environmentRouter) environmentRunner(ctx context.Context, id, named string) (string, error) {
	const field = "options.environmentId"
	found, err := c.locate(ctx, ids.Environment, field, id)
	if err != nil {
		return "", err
	}
	to, err := c.usedAt(ctx, found, field, id)
	if err != nil {
		return "", err
	}
	at := found.selectedBy(auth.Caller(ctx).Subject, to)
	if named != "" && named != at {
		return "", problem.Invalid(field, "use an environment of "+named+", or neither name a runner nor join an execution", "the environment is on runner %q", at)
	}
	if ws := movedFrom(c.Router.Store.Read(), auth.Caller(ctx).Subject, at); ws != nil && named == "" {
		return "", problem.Invalid(field, "ship the environment to "+state.HomeOf(ws)+", or name runner "+at+" to start a new, empty workspace there",
			"the workspace moved to runner %q, and this environment of runner %q did not move with it", state.HomeOf(ws), at)
	}
	if named == "" {
		return at, checkNotSeparated(c.Router.Store.Read(), auth.Caller(ctx).Subject, found.owner, field, at)
	}
	return at, nil
}

// baseOf returns the runner and the name of an environment that does not move with a workspace, or "". id may be empty.
func (c environmentRouter) baseOf(ctx context.Context, ws *raftlogv1.Workspace, id string) (runner, name string, _ error) {
	if id == "" || slices.Contains(ws.GetEnvironmentIds(), id) {
		return "", "", nil
	}
	to, err := c.routeForUse(ctx, "options.environmentId", id)
	if err != nil {
		return "", "", err
	}
	res, err := Forward(ctx, to, &skerryv1.ListEnvironmentsRequest{}, to.Link.Environments.ListEnvironments, Reads)
	if err != nil {
		return "", "", err
	}
	all := res.Msg.GetEnvironments()
	switch i := slices.IndexFunc(all, func(e *skerryv1.Environment) bool { return e.GetId() == id }); {
	case i < 0:
		return to.Link.Name, id, nil
	case all[i].GetShared():
		return to.Link.Name, all[i].GetName(), nil
	}
	return "", "", nil
}

// findEnvironment returns an environment's id and runner, and leaves the gate again.
func (c environmentRouter) findEnvironment(ctx context.Context, field, text string) (id, runner string, err error) {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	if id, err = c.environmentID(ctx, field, text); err != nil {
		return "", "", err
	}
	to, err := c.routeForUse(ctx, field, id)
	return id, homeName(c.Router.Store.Read(), auth.Caller(ctx).Subject, to.Workspace.GetRunner()), err
}

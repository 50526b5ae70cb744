package routing

import (
	"context"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// located is where an environment or a revision is.
type located struct {
	Target
	// environment and owner are set for one that the caller may use, if a move could have affected it.
	// owner is its agent's workspace on that runner.
	environment *skerryv1.Environment
	owner       *raftlogv1.Workspace
	// absent is set if the runner has said that the caller cannot use it.
	absent bool
}

// selectedBy returns the runner's name that selects the workspace in which an agent uses the environment at a target.
// Only its own environments belong to a visiting workspace. The others of a visited runner need a separate workspace, as without a visit.
func (l located) selectedBy(agent string, used Target) string {
	if l.owner.GetAgent() == agent {
		return state.HomeOf(l.owner)
	}
	return used.Link.Name
}

// locate confirms the coordinator's records with the runner, because they can mislead in three ways:
//   - An id is recorded only at the end of a move, so a new one says nothing about its owner.
//   - A workspace counts as on its new runner before its environments have arrived.
//   - A runner still finds the environments of a visit's copy by id, although they may have been changed or deleted since.
func (c environmentRouter) locate(ctx context.Context, kind ids.Kind, field, id string) (located, error) {
	caller := auth.Caller(ctx)
	if ws := c.Router.Store.Read().WorkspaceWith(id); ws.GetRestore() != nil && mayBorrowFrom(c.Router.Store.Read(), caller, ws.GetAgent()) {
		if err := c.awaitMove(ctx, ws); err != nil {
			return located{}, err
		}
	}
	to, err := c.lastKnownAt(ctx, kind, field, id)
	if err != nil || !mayHaveMoved(c.Router.Store.Read(), caller) {
		return located{Target: to}, err
	}
	e, err := c.usableAt(ctx, to.Link.Name, kind, id)
	if err != nil || e == nil || e.GetShared() {
		return located{Target: to, absent: e == nil}, err
	}
	left, err := c.isLeftInCopy(ctx, to.Link.Name, e)
	if err != nil {
		return located{}, err
	}
	view := c.Router.Store.Read() // read last, so that it shows a move that began during the calls above
	if ws := movingAt(view, e.GetAgent(), to.Link.Name); ws != nil {
		if err := c.awaitMove(ctx, ws); err != nil {
			return located{}, err
		}
		return c.locate(ctx, kind, field, id)
	}
	if ws := view.WorkspaceWith(id); ws != nil && ws.GetRunner() != to.Link.Name {
		return c.locate(ctx, kind, field, id)
	}
	if left {
		return located{}, missingByID(kind, field)
	}
	return located{Target: to, environment: e, owner: view.WorkspaceOf(e.GetAgent(), to.Link.Name)}, nil
}

// mayBorrowFrom reports whether the caller may use some environments of another agent.
func mayBorrowFrom(view state.Reader, caller auth.Identity, agent string) bool {
	return agent != caller.Subject && (caller.Role == skerryv1.RoleAdmin || agent == view.Root(caller.Subject))
}

// mayHaveMoved is false if no workspace whose environments the caller may use has ever left its runner.
func mayHaveMoved(view state.Reader, caller auth.Identity) bool {
	if caller.Role == skerryv1.RoleAdmin {
		return len(view.Runners()) > 1
	}
	all := slices.Concat(view.WorkspacesOfAgent(caller.Subject), view.WorkspacesOfAgent(view.Root(caller.Subject)))
	return slices.ContainsFunc(all, func(ws *raftlogv1.Workspace) bool { return ws.GetEpoch() > 1 && !view.PoolRunner(ws.GetRunner()) })
}

// movingAt returns an agent's workspace that a visit is moving to or from a runner, or nil.
func movingAt(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	for _, ws := range view.WorkspacesOfAgent(agent) {
		if ws.GetRestore().GetVisit() && (ws.GetRunner() == runner || view.Branch(ws.GetHandover()).GetRunner() == runner) {
			return ws
		}
	}
	return nil
}

// usableAt returns an environment, or that of a revision, as a runner has it. It returns nil if the caller may not use it.
// A runner shows an inherited environment only to its owner.
func (c environmentRouter) usableAt(ctx context.Context, runner string, kind ids.Kind, id string) (*skerryv1.Environment, error) {
	caller := auth.Caller(ctx).Subject
	for _, agent := range slices.Compact([]string{caller, c.Router.Store.Read().Root(caller)}) {
		e, err := c.environmentAt(ctx, &raftlogv1.Workspace{Agent: agent, Runner: runner}, kind, id)
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return nil, err
		}
		if err == nil && (agent == caller || strings.HasPrefix(e.GetName(), skerryv1.InheritedPrefix)) {
			return e, nil
		}
	}
	return nil, nil
}

// isLeftInCopy reports whether a runner has only an outdated copy of an environment. That is so for an inactive one
// whose id has moved with a workspace, or which only a visit can have left. Any other may be the last copy, and stays addressable.
func (c environmentRouter) isLeftInCopy(ctx context.Context, runner string, e *skerryv1.Environment) (bool, error) {
	view := c.Router.Store.Read()
	branches := slices.DeleteFunc(view.BranchesOfAgent(e.GetAgent()), func(b *raftlogv1.Branch) bool { return b.GetRunner() != runner })
	onlyVisits := !slices.ContainsFunc(branches, func(b *raftlogv1.Branch) bool { return !b.GetCopy() })
	hasMoved := view.WorkspaceWith(e.GetId()) != nil && !view.PoolRunner(runner)
	if len(branches) == 0 || !onlyVisits && !hasMoved {
		return false, nil
	}
	at, err := c.Router.Reach(&raftlogv1.Workspace{Agent: e.GetAgent(), Runner: runner})
	if err != nil {
		return false, err
	}
	res, err := Forward(ctx, at, &skerryv1.ListEnvironmentsRequest{}, at.Link.Environments.ListEnvironments, Reads)
	return !slices.ContainsFunc(msgOf(res).GetEnvironments(), func(active *skerryv1.Environment) bool { return active.GetId() == e.GetId() }), err
}

// awaitMove waits a limited time until a workspace has arrived. The caller does not delay its next move.
func (c environmentRouter) awaitMove(ctx context.Context, ws *raftlogv1.Workspace) error {
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	ws, err := c.Router.Admit(ctx, ws)
	if err != nil {
		return err
	}
	return Usable(ws)
}

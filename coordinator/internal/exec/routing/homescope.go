package routing

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// HomeWhileOn returns the home that a workspace had when a record named its runner.
// That runner is taken for a visited one if nothing shows that the workspace ever had another home.
func HomeWhileOn(view state.Reader, workspace, recorded string) string {
	ws := view.Workspace(workspace)
	home := state.HomeOf(ws)
	if ws == nil || home == recorded || view.PoolRunner(home) || state.PilotName.MatchString(recorded) {
		return recorded
	}
	// A migration leaves an ordinary branch, and a visit leaves a copy.
	wasHome := func(b *raftlogv1.Branch) bool { return b.GetRunner() == recorded && !b.GetCopy() }
	if MadeOn(view, ids.Workspace, ws.GetId()) != home || slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), wasHome) {
		return recorded
	}
	return home
}

// MadeOn returns the runner whose number an id carries, or "".
func MadeOn(view state.Reader, kind ids.Kind, text string) string {
	id, err := ids.Parse(kind, text)
	if err != nil {
		return ""
	}
	return view.RunnerByNumber(id.Runner()).GetName()
}

// scopeOf returns the runner that a token must allow for an environment or a revision which is on a runner now.
// What a visiting workspace has brought or made belongs to its home.
func (c environmentRouter) scopeOf(ctx context.Context, kind ids.Kind, id, runner string) (string, error) {
	view, caller := c.Router.Store.Read(), auth.Caller(ctx)
	if ws := view.WorkspaceWith(id); ws != nil {
		return cmp.Or(ws.GetVisitHome(), runner), nil
	}
	// An id is recorded only at the next move, so ask the runner whose it is, if the answer matters.
	matters := func(ws *raftlogv1.Workspace) bool {
		visible := caller.Role == skerryv1.RoleAdmin || ws.GetAgent() == caller.Subject || ws.GetAgent() == view.Root(caller.Subject)
		return visible && ws.GetVisitHome() != "" && caller.Allows(ws.GetVisitHome()) != caller.Allows(runner)
	}
	if len(caller.Runners) == 0 {
		return runner, nil
	}
	for _, ws := range view.WorkspacesOfRunner(runner) {
		if !matters(ws) {
			continue
		}
		e, err := c.environmentAt(ctx, ws, kind, id)
		if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return "", err
		}
		if e.GetAgent() == ws.GetAgent() && !e.GetShared() {
			return ws.GetVisitHome(), nil
		}
	}
	return runner, nil
}

// environmentAt returns an environment, or that of a revision, as the agent of a workspace sees it on its runner.
func (c environmentRouter) environmentAt(ctx context.Context, ws *raftlogv1.Workspace, kind ids.Kind, id string) (*skerryv1.Environment, error) {
	at, err := c.Router.Reach(&raftlogv1.Workspace{Agent: ws.GetAgent(), Runner: ws.GetRunner()})
	if err != nil {
		return nil, err
	}
	if kind == ids.Revision {
		res, err := Forward(ctx, at, &skerryv1.GetRevisionRequest{RevisionId: id}, at.Link.Environments.GetRevision, Reads)
		return msgOf(res).GetEnvironment(), err
	}
	res, err := Forward(ctx, at, &skerryv1.ListRevisionsRequest{EnvironmentId: id}, at.Link.Environments.ListRevisions, Reads)
	return msgOf(res).GetEnvironment(), err
}

package replication

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newHome checks the runner that was asked for, or chooses one: the runner that
// lost the workspace, the one that has the replica, or the one that placement prefers.
func (m *Mover) newHome(ws *raftlogv1.Workspace, to string) (*links.Link, error) {
	view := m.Store.Read()
	fits := func(runner string) bool { return m.Replicator.mayTake(view, ws, runner) }
	switch has := ws.GetReplica().GetRunner(); {
	case to != "" && view.Runner(to) == nil:
		return nil, routing.UnknownRunner(view, auth.Identity{Role: skerryv1.RoleAdmin}, to, "to")
	case to == ws.GetRunner() && !ws.GetLost():
		return nil, problem.Invalid("to", "name another runner", "the workspace is on runner %q", to)
	case to != "":
	case ws.GetLoss() != nil && m.Links.Get(ws.GetRunner()) != nil:
		to = ws.GetRunner()
	case fits(has):
		to = has
	default:
		if to = m.Placer.Choose(ws, fits); to == "" {
			return nil, problem.New(connect.CodeUnavailable, problem.NoRunner, "start a runner where the agent has no workspace, or name one with to (--to)",
				"no runner is up that could take the workspace").Retry()
		}
	}
	l := m.Links.Get(to)
	if l == nil {
		return nil, rpcerr.Unreachable(to)
	}
	if blockedByBranch(view, ws, l) {
		return nil, problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "upgrade the coordinators and that runner, or choose another", "runner %q holds a branch of the workspace", to)
	}
	return l, nil
}

// mayTake reports whether a workspace could move to a runner now.
func (s *Replicator) mayTake(view state.Reader, ws *raftlogv1.Workspace, runner string) bool {
	l := s.Links.Get(runner)
	if l == nil || runner == ws.GetRunner() || blockedByBranch(view, ws, l) || dropsEnvironments(ws, l) || view.Erasing(ws.GetAgent(), runner) {
		return false
	}
	// Only pools move workspaces to pilots, and none enters or leaves them unasked.
	if view.Pilot(runner) != nil || view.Runner(runner).GetStorageOnly() != view.PoolRunner(ws.GetRunner()) && !ws.GetLost() {
		return false
	}
	other := cmp.Or(view.WorkspaceOf(ws.GetAgent(), runner), view.WorkspaceNamed(ws.GetAgent(), runner))
	return other == nil || other.GetId() == ws.GetId() || replaceable(view, other, l) && other.GetHead().GetSeq() == 0
}

// blockedByBranch reports whether a runner holds a branch that it is too old to set aside.
func blockedByBranch(view state.Reader, ws *raftlogv1.Workspace, l *links.Link) bool {
	return !movesBundles(view, l, l) && slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), func(b *raftlogv1.Branch) bool { return b.GetRunner() == l.Name })
}

// dropsEnvironments reports whether a runner cannot take the workspace's environments.
func dropsEnvironments(ws *raftlogv1.Workspace, l *links.Link) bool {
	serves := l.Inventory().Serves
	return ws.GetHead().GetEnvironments() != "" && (!l.Checked.Load() || len(serves) > 0 && !slices.Contains(serves, skerryv1.PermissionEnvironments))
}

// replaceable reports whether a workspace can give way to another if it is unused.
func replaceable(view state.Reader, ws *raftlogv1.Workspace, l *links.Link) bool {
	return movesBundles(view, l, l) && routing.Usable(ws) == nil && ws.GetDeletion() == "" && len(view.BranchesOfWorkspace(ws.GetId())) == 0
}

// vacate removes the agent's other workspace on a runner if it never held a file.
// Shipping an environment or a call that fails creates such a workspace. Its
// environments stay and join the workspace that moves in.
func (m *Mover) vacate(ctx context.Context, ws *raftlogv1.Workspace, l *links.Link) error {
	view := m.Store.Read()
	other := view.WorkspaceOf(ws.GetAgent(), l.Name)
	if other == nil || other.GetId() == ws.GetId() || !replaceable(view, other, l) {
		return nil // the state refuses the move if one is in the way
	}
	// Only an open workspace is fenced against calls that are already on their way.
	to := routing.Target{Link: l, Workspace: other}
	if _, err := routing.Forward(ctx, to, &skerryv1.ListWorkspacesRequest{}, l.Workspaces.ListWorkspaces, routing.Reads); err != nil {
		return err
	}
	fence := &skerryv1.FenceWorkspacesRequest{Fences: []*skerryv1.Fence{{Workspace: other.GetId(), Epoch: other.GetEpoch() + 1, IfUnused: true}}}
	if _, err := routing.Forward(ctx, to, fence, l.Transfers.FenceWorkspaces, routing.Repeatable); err != nil {
		return err
	}
	remove := &raftlogv1.RemoveWorkspace{Workspace: other.GetId(), Epoch: other.GetEpoch()}
	if _, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RemoveWorkspace{RemoveWorkspace: remove}}); err != nil {
		return err
	}
	l.Assigned.Add(-1)
	m.Replicator.dropReplica(ctx, other.GetId(), other.GetReplica().GetRunner(), "")
	return nil
}

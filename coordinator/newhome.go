package coordinator

import (
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newHome checks the runner that was asked for, or chooses one: the runner that
// lost the workspace, the one that has the replica, or the one that placement prefers.
func (c *Coordinator) newHome(ws *raftlogv1.Workspace, to string) (*runnerLink, error) {
	view := c.state.Read()
	fits := func(runner string) bool { return c.mayTake(view, ws, runner) }
	switch has := ws.GetReplica().GetRunner(); {
	case to != "" && view.Runner(to) == nil:
		return nil, unknownRunner(view, identity{role: skerryv1.RoleAdmin}, to, "to")
	case to == ws.GetRunner() && !ws.GetLost():
		return nil, problem.Invalid("to", "name another runner", "the workspace is on runner %q", to)
	case to != "":
	case ws.GetLoss() != nil && c.links.get(ws.GetRunner()) != nil:
		to = ws.GetRunner()
	case fits(has):
		to = has
	default:
		if to = c.choose(ws, fits); to == "" {
			return nil, problem.New(connect.CodeUnavailable, problem.NoRunner, "start a runner where the agent has no workspace, or name one with to (--to)",
				"no runner is up that could take the workspace").Retry()
		}
	}
	l := c.links.get(to)
	if l == nil {
		return nil, unreachable(to)
	}
	if blockedByBranch(view, ws, l) {
		return nil, problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "upgrade the coordinators and that runner, or choose another", "runner %q holds a branch of the workspace", to)
	}
	return l, nil
}

// mayTake reports whether a workspace could move to a runner now.
func (c *Coordinator) mayTake(view state.Reader, ws *raftlogv1.Workspace, runner string) bool {
	l := c.links.get(runner)
	if l == nil || runner == ws.GetRunner() || blockedByBranch(view, ws, l) || dropsEnvironments(ws, l) {
		return false
	}
	other := view.WorkspaceOf(ws.GetAgent(), runner)
	return other == nil || replaceable(view, other, l) && other.GetHead().GetSeq() == 0
}

// blockedByBranch reports whether a runner holds a branch that it is too old to set aside.
func blockedByBranch(view state.Reader, ws *raftlogv1.Workspace, l *runnerLink) bool {
	return !movesBundles(view, l, l) && slices.ContainsFunc(view.BranchesOfWorkspace(ws.GetId()), func(b *raftlogv1.Branch) bool { return b.GetRunner() == l.name })
}

// dropsEnvironments reports whether a runner cannot take the workspace's environments.
func dropsEnvironments(ws *raftlogv1.Workspace, l *runnerLink) bool {
	serves := l.inventory().serves
	return ws.GetHead().GetEnvironments() != "" && (!l.checked.Load() || len(serves) > 0 && !slices.Contains(serves, skerryv1.PermissionEnvironments))
}

// replaceable reports whether a workspace can give way to another if it is unused.
func replaceable(view state.Reader, ws *raftlogv1.Workspace, l *runnerLink) bool {
	return movesBundles(view, l, l) && usable(ws) == nil && len(view.BranchesOfWorkspace(ws.GetId())) == 0
}

// vacate removes the agent's other workspace on a runner if it never held a file.
// Shipping an environment or listing files creates such a workspace. Its
// environments stay and join the workspace that moves in.
func (c *Coordinator) vacate(ctx context.Context, ws *raftlogv1.Workspace, l *runnerLink) error {
	view := c.state.Read()
	other := view.WorkspaceOf(ws.GetAgent(), l.name)
	if other == nil || other.GetId() == ws.GetId() || !replaceable(view, other, l) {
		return nil // the state refuses the move if one is in the way
	}
	// Only an open workspace is fenced against calls that are already on their way.
	to := target{link: l, workspace: other}
	if _, err := forward(ctx, to, &skerryv1.ListWorkspacesRequest{}, l.workspaces.ListWorkspaces, reads); err != nil {
		return err
	}
	fence := &skerryv1.FenceWorkspacesRequest{Fences: []*skerryv1.Fence{{Workspace: other.GetId(), Epoch: other.GetEpoch() + 1, IfUnused: true}}}
	if _, err := forward(ctx, to, fence, l.transfers.FenceWorkspaces, repeatable); err != nil {
		return err
	}
	remove := &raftlogv1.RemoveWorkspace{Workspace: other.GetId(), Epoch: other.GetEpoch()}
	if _, err := c.node.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RemoveWorkspace{RemoveWorkspace: remove}}); err != nil {
		return err
	}
	l.assigned.Add(-1)
	c.dropReplica(ctx, other.GetId(), other.GetReplica().GetRunner(), "")
	return nil
}

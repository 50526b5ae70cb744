package routing

import (
	"context"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// IsStep reports whether the workspace field of an execution is that of a step of an environment's change.
func IsStep(workspace string) bool {
	_, err := ids.Parse(ids.Revision, workspace)
	return err == nil
}

// record is what decides which tokens may reach an execution's record on a runner.
type record struct {
	runner               string
	id, agent, workspace string
}

// scope returns the runner that a token must allow. What a workspace runs on a visit belongs to its home.
func (r record) scope(view state.Reader) string {
	id, err := ids.Parse(ids.Execution, r.id)
	if err != nil || view.PoolRunner(r.runner) {
		return r.runner
	}
	// A home gives the commands of a visit their ids, and the visited runner gives those of steps.
	hasOwnID := view.Runner(r.runner).GetNumber() == id.Runner()
	if ws := view.Workspace(r.workspace); ws != nil && !hasOwnID && !view.PoolRunner(ws.GetRunner()) {
		return state.HomeOf(ws)
	}
	if IsStep(r.workspace) && hasOwnID {
		return homeName(view, r.agent, r.runner)
	}
	return r.runner
}

// outOfScope reports whether the caller's token hides one of the executions that a runner has listed.
func outOfScope(ctx context.Context, view state.Reader, runner string, e *skerryv1.Execution) bool {
	caller := auth.Caller(ctx)
	return len(caller.Runners) > 0 && !caller.Allows(record{runner, e.GetId(), e.GetAgent(), e.GetWorkspace()}.scope(view))
}

// hideLeases removes the leases of the executions that the caller's token hides.
func hideLeases(ctx context.Context, view state.Reader, list *skerryv1.ListDevicesResponse) {
	for _, d := range list.GetDevices() {
		lease := d.GetLease()
		workspace := view.WorkspaceOf(lease.GetAgent(), list.GetRunner()).GetId()
		holder := &skerryv1.Execution{Id: lease.GetExecutionId(), Agent: lease.GetAgent(), Workspace: workspace}
		if outOfScope(ctx, view, list.GetRunner(), holder) {
			d.Lease = nil
		}
	}
}

// recallForPlacement ends the visit that keeps a token without the workspace's home from getting a workspace of its own.
func (c *Router) recallForPlacement(ctx context.Context, w Request) error {
	id, view := auth.Caller(ctx), c.Store.Read()
	for _, ws := range view.WorkspacesOfAgent(id.Subject) {
		if ws.GetVisitHome() == "" || !id.Allows(ws.GetRunner()) {
			continue
		}
		if runner, _ := c.Placer.placeAgent(view, id, w); runner != "" {
			return nil
		}
		return c.Visits.Recall(ctx, ws, false)
	}
	return nil
}

// mayList reports whether a runner can have executions of ws that the caller's token allows.
func mayList(id auth.Identity, ws *raftlogv1.Workspace) bool {
	return id.Allows(ws.GetRunner()) || id.Allows(state.HomeOf(ws))
}

// inScope returns a runner's name if the caller's token allows it, or else "".
func inScope(ctx context.Context, runner string) string {
	if !auth.Caller(ctx).Allows(runner) {
		return ""
	}
	return runner
}

// checkStartOnVisit refuses to start work on a visited runner that the caller's token does not allow.
func checkStartOnVisit(ctx context.Context, to Target) error {
	if to.Workspace.GetVisitHome() == "" || auth.Caller(ctx).Allows(to.Link.Name) {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "repeat the call when its commands have ended, or cancel them",
		"the workspace is visiting runner %q, on which the token cannot start work", to.Link.Name).Retry()
}

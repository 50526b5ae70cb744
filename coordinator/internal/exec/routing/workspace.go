package routing

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/action"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// LiveWorkspace asks a workspace's runner for its state, which may be newer than
// the replicated one. It returns nil if the runner does not respond.
func (c *Router) LiveWorkspace(ctx context.Context, ws *raftlogv1.Workspace, timeout time.Duration) *skerryv1.Workspace {
	to, err := c.Reach(ws)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	res, err := Forward(ctx, to, &skerryv1.ListWorkspacesRequest{}, to.Link.Workspaces.ListWorkspaces, Reads)
	if err != nil || len(res.Msg.GetWorkspaces()) != 1 {
		return nil
	}
	return res.Msg.GetWorkspaces()[0]
}

const (
	// restoreWait is how long a call waits for its workspace to be restored.
	restoreWait = 10 * time.Second
	// forkWait is the same for a fork, whose child can call as soon as the copy starts.
	forkWait = 30 * time.Second
)

// AwaitRestore waits up to limit for a restore in progress, and returns the
// workspace's record. It never follows the workspace to another runner.
func (c *Router) AwaitRestore(ctx context.Context, ws *raftlogv1.Workspace, limit time.Duration) *raftlogv1.Workspace {
	if ws.GetRestore() == nil {
		return ws
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed := c.Store.Changed()
		now := c.Store.Read().Workspace(ws.GetId())
		if now.GetRunner() != ws.GetRunner() {
			return ws
		}
		if now.GetRestore() == nil || !c.Restorable(now) || !task.AwaitChange(ctx, changed, task.Debounce) {
			return now
		}
	}
}

// Restorable reports whether the runners are linked that it takes to restore ws.
func (c *Router) Restorable(ws *raftlogv1.Workspace) bool {
	view, from := c.Store.Read(), ws.GetRestore().GetRunner()
	if b := HandoverBranch(view, ws); b != nil {
		from = b.GetRunner()
	}
	return !ws.GetLost() && c.Links.Get(ws.GetRunner()) != nil && (view.Runner(from) == nil || c.Links.Get(from) != nil)
}

// HandoverBranch returns the branch whose final head a restore should use. It
// returns nil if there is none or its runner is down, which leaves the replica.
func HandoverBranch(view state.Reader, ws *raftlogv1.Workspace) *raftlogv1.Branch {
	b := view.Branch(ws.GetHandover())
	from := view.Runner(b.GetRunner())
	// Nobody has asked for a visit's move, so it waits for its source rather than lose the last commits.
	awaited := from != nil && ws.GetRestore().GetVisit()
	if b.GetState() == skerryv1.BranchLost || from.GetState() != skerryv1.RunnerUp && !awaited {
		return nil
	}
	return b
}

// LeavingFrom returns the workspaces whose new runners have yet to get their latest files from a runner.
func LeavingFrom(view state.Reader, runner string) []*raftlogv1.Workspace {
	return slices.DeleteFunc(view.Restoring(), func(ws *raftlogv1.Workspace) bool { return HandoverBranch(view, ws).GetRunner() != runner })
}

// routeBranch finds the runner that keeps a branch. The runner refuses writes.
func (c *Router) routeBranch(ctx context.Context, sel *skerryv1.WorkspaceSelector) (Target, error) {
	view := c.Store.Read()
	b := view.Branch(sel.GetBranch())
	if files := rankFiles(view, auth.Caller(ctx), sel.GetBranch()); b == nil && files != nil {
		to, err := c.Reach(files)
		if err != nil {
			e := rpcerr.From(err)
			return to, e.Suggest("repeat the call when the runner is up again (%s)", action.ListRunners)
		}
		return to, nil
	}
	if b == nil || !auth.Caller(ctx).MayUse(c.Store.Read(), view.Workspace(b.GetWorkspace())) || !auth.Caller(ctx).Allows(b.GetRunner()) {
		return Target{}, problem.Missing("workspace.branch", "no such branch")
	}
	if (sel.GetId() != "" && sel.GetId() != b.GetWorkspace()) || (sel.GetRunner() != "" && sel.GetRunner() != b.GetRunner()) {
		return Target{}, problem.Invalid("workspace.branch", "give only the branch, without id or runner", "belongs to another workspace or runner")
	}
	if b.GetState() == skerryv1.BranchLost {
		return Target{}, LostBranch(b)
	}
	return c.Reach(AsWorkspace(b))
}

// LostBranch reports that a runner no longer has a branch.
func LostBranch(b *raftlogv1.Branch) *problem.Error {
	return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceLost, "restart the runner with its original data_dir",
		"runner %q no longer has branch %s", b.GetRunner(), b.GetId())
}

// AsWorkspace is a branch as the workspace that it was.
func AsWorkspace(b *raftlogv1.Branch) *raftlogv1.Workspace {
	return &raftlogv1.Workspace{Id: b.GetWorkspace(), Agent: b.GetAgent(), Runner: b.GetRunner(), Epoch: b.GetEpoch()}
}

// workspaceAt finds the workspace of an agent on a runner, or what the runner
// kept of one that went on elsewhere, whose executions stay addressable.
func workspaceAt(view state.Reader, agent, runner string) *raftlogv1.Workspace {
	if ws := view.WorkspaceOf(agent, runner); ws != nil {
		return ws
	}
	if b := view.BranchOf(agent, runner); b != nil {
		return AsWorkspace(b)
	}
	return nil
}

// formerWorkspaces are what linked runners kept of an agent's workspaces that
// went on elsewhere, where it has no other; runners that are away are not counted
// on to come back.
func (c *Router) formerWorkspaces(view state.Reader, agent string) []*raftlogv1.Workspace {
	var out []*raftlogv1.Workspace
	seen := map[string]bool{}
	for _, b := range view.BranchesOfAgent(agent) {
		if mayHaveOwnRecords(view, b) && !seen[b.GetRunner()] && view.WorkspaceOf(agent, b.GetRunner()) == nil && c.Links.Get(b.GetRunner()) != nil && view.Pilot(b.GetRunner()) == nil {
			seen[b.GetRunner()] = true
			out = append(out, AsWorkspace(b))
		}
	}
	return out
}

// mayHaveOwnRecords is false for a visit's copy while the workspace has its first home, which got the visit's records.
func mayHaveOwnRecords(view state.Reader, b *raftlogv1.Branch) bool {
	if !b.GetCopy() {
		return true
	}
	id, err := ids.Parse(ids.Workspace, b.GetWorkspace())
	return err == nil && view.RunnerByNumber(id.Runner()).GetName() != state.HomeOf(view.Workspace(b.GetWorkspace()))
}

const remedyMark = "; to continue: "

// RestoreDetail is the detail of a workspace whose restore cannot finish.
func RestoreDetail(cause, remedy string) string { return cause + remedyMark + remedy }

func moving(ws *raftlogv1.Workspace) *problem.Error {
	e := problem.New(connect.CodeUnavailable, problem.WorkspaceMoving, "repeat the call a little later; the restore waits for runners that are down",
		"workspace %s is being restored on runner %q", ws.GetId(), ws.GetRunner()).Retry()
	// A handover's source is the old runner, whatever replica the record names.
	if from := ws.GetRestore().GetRunner(); ws.GetHandover() == "" && from != "" && from != ws.GetRunner() {
		e.Message += fmt.Sprintf(" from the copy on runner %q", from)
	}
	if cause, remedy, ok := strings.Cut(ws.GetHead().GetDetail(), remedyMark); ok {
		e.Message, e.Remedy = e.Message+", but "+cause, remedy
	}
	return e
}

func lostWorkspace(ws *raftlogv1.Workspace) *problem.Error {
	cause, remedy := state.DescribeLoss(ws)
	return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceLost, remedy, "%s", cause)
}

// beginStart counts a call that may start an execution on the runner of to. While
// that is being drained it is refused, or, with an idempotency key, passed on so
// that the runner answers what the key has started before.
func (c *Router) beginStart(to *Target, keyed bool) (end func(), err error) {
	name := to.Workspace.GetRunner()
	if err := refuseStart(c.Store.Read(), name); err != nil {
		return nil, err
	}
	if err := CheckProject(c.Store.Read(), to.Workspace.GetAgent(), name); err != nil {
		return nil, err
	}
	to.Link.Starting.Add(1)
	end = func() { to.Link.Starting.Add(-1) }
	runner := c.Store.Read().Runner(name)
	if s := links.Schedule(runner, to.Link); links.Exiting(to.Link) || (s == skerryv1.RunnerDraining || s == skerryv1.RunnerDrained) && !Migrating(runner) {
		end()
		refusal := drainRefusal(c.Store.Read(), *to, s)
		if !keyed {
			return nil, refusal
		}
		to.onlyKnown = s
		to.unknownKey = refusal
		return func() {}, nil
	}
	return end, nil
}

package coordinator

import (
	"cmp"
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// A move that accepts loss waits so long for the last commits to be copied.
	lastReplicaTimeout = time.Minute
	// handoverWait is how long a move waits for the new runner before it returns.
	handoverWait = 20 * time.Second
)

func moving(ws *raftlogv1.Workspace) *problem.Error {
	return problem.New(connect.CodeUnavailable, problem.WorkspaceMoving, "repeat the call a little later; the restore waits for runners that are down",
		"workspace %s is being restored on runner %q from the copy on runner %q", ws.GetId(), ws.GetRunner(), cmp.Or(ws.GetRestore().GetRunner(), ws.GetRunner())).Retry()
}

// ReassignWorkspace gives a workspace to another runner. If the old runner is
// linked, the workspace continues from its final state there; otherwise from the
// last replica. The branch is nil if the old runner has lost the workspace.
func (c *Coordinator) ReassignWorkspace(ctx context.Context, id, to string, acceptLoss bool) (*raftlogv1.Workspace, *raftlogv1.Branch, error) {
	before := c.state.Read().Workspace(id)
	if before == nil {
		return nil, nil, problem.Missing("workspace", "no such workspace")
	}
	ws, err := c.latest(ctx, before)
	if recovered := before.GetLost() && !ws.GetLost(); err != nil || recovered && (to == "" || to == ws.GetRunner()) {
		return ws, nil, err
	}
	home, err := c.newHome(ws, to)
	if err != nil {
		return nil, nil, err
	}
	op := &raftlogv1.ReassignWorkspace{Workspace: id, Epoch: ws.GetEpoch(), To: home.name, AcceptLoss: acceptLoss,
		BranchId: ids.New(ids.Branch, c.state.Read().Runner(ws.GetRunner()).GetNumber(), c.now()).String()}
	if op.Handover, err = c.prepareMove(ctx, ws, home, acceptLoss); err != nil {
		return nil, nil, explainLoss(err)
	}
	answer, err := c.node.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: op}})
	if err != nil {
		return nil, nil, explainLoss(err)
	}
	home.assigned.Add(1)
	if old := c.links.get(ws.GetRunner()); old != nil {
		old.assigned.Add(-1)
	}
	moved := answer.GetWorkspace()
	c.logger.WarnContext(ctx, "workspace reassigned", "workspace", id, "from", ws.GetRunner(), "to", home.name, "epoch", moved.GetEpoch())
	if op.GetHandover() {
		moved = c.awaitRestore(ctx, moved, handoverWait)
	}
	return moved, c.state.Read().Branch(op.GetBranchId()), nil
}

// prepareMove copies a workspace that is still in use to its new runner, and makes
// room for it there. handover reports that the old runner can supply the rest.
func (c *Coordinator) prepareMove(ctx context.Context, ws *raftlogv1.Workspace, home *runnerLink, acceptLoss bool) (handover bool, err error) {
	if dropsEnvironments(ws, home) && !acceptLoss {
		return false, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "choose another runner, or set acceptLoss (--accept-loss) to move without them",
			"runner %q cannot take the workspace's environments: it has them disabled or needs an upgrade", home.name)
	}
	failure := ""
	if old, err := c.reach(ws); err == nil {
		if err = c.copyAhead(ctx, ws, home.name, acceptLoss); err != nil {
			c.logger.WarnContext(ctx, "last commits not copied before a move", "workspace", ws.GetId(), "error", err)
			failure = "; copying them failed: " + err.Error()
		}
		handover = err == nil && movesBundles(c.state.Read(), old.link, home)
	}
	if lacks := state.MoveWouldLack(c.state.Read().Workspace(ws.GetId())); lacks != "" && !handover && !acceptLoss {
		return false, refusal(&raftlogv1.Failure{Reason: problem.ReplicaBehind, Field: "acceptLoss", Message: lacks + failure})
	}
	return handover, c.vacate(ctx, ws, home)
}

func (c *Coordinator) copyAhead(ctx context.Context, ws *raftlogv1.Workspace, to string, acceptLoss bool) error {
	if !state.Behind(ws) {
		return nil
	}
	if !acceptLoss {
		return c.replicateTo(ctx, ws, to, true)
	}
	ctx, cancel := context.WithTimeout(ctx, lastReplicaTimeout)
	defer cancel()
	if c.replicateTo(ctx, ws, to, true) == nil {
		return nil
	}
	return c.replicateTo(ctx, ws, to, false) // a full disk can offer a tree, but not write a bundle
}

// latest asks the runner of a workspace, where it is linked, for the head, and
// records it: the replicated one may be a moment behind.
func (c *Coordinator) latest(ctx context.Context, ws *raftlogv1.Workspace) (*raftlogv1.Workspace, error) {
	if l := c.links.get(ws.GetRunner()); l != nil && ws.GetLoss() != nil {
		err := c.checkStore(ctx, l, []*skerryv1.ExpectedCopy{expect(skerryv1.CopyWorkspace, ws, ws.GetHead(), true)})
		return c.state.Read().Workspace(ws.GetId()), err
	}
	to, err := c.reach(ws)
	if err != nil {
		return ws, nil //nolint:nilerr // what is known is what there is
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	res, err := forward(ctx, to, &skerryv1.ListWorkspacesRequest{}, to.link.workspaces.ListWorkspaces, reads)
	if err != nil || len(res.Msg.GetWorkspaces()) != 1 {
		return ws, nil //nolint:nilerr // likewise
	}
	head := recordable(c.state.Read(), res.Msg.GetWorkspaces()[0])
	if !newsworthy(ws, head) {
		return ws, nil
	}
	if _, err := c.node.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateHeads{UpdateHeads: &raftlogv1.UpdateHeads{
		Runner: ws.GetRunner(), Heads: []*raftlogv1.Head{head}}}}); err != nil {
		return nil, err
	}
	return c.state.Read().Workspace(ws.GetId()), nil
}

func explainLoss(err error) error {
	var e *problem.Error
	if errors.As(err, &e) && e.Reason == problem.ReplicaBehind {
		e.Remedy = "bring the old runner back with its data, or set acceptLoss (--accept-loss)"
	}
	return err
}

// moveWorkspaces is a leader's task: it tells old runners what went on elsewhere,
// and moves the workspaces of lost ones.
func (c *Coordinator) moveWorkspaces(ctx context.Context) {
	down := absences{}
	for {
		changed := c.state.ChangedIn(state.Fleet)
		away := c.state.Read().RunnersWithBranches()
		for _, l := range c.links.all() {
			if !away[l.name] {
				continue
			}
			if err := c.fenceRunner(ctx, l); err != nil && ctx.Err() == nil {
				c.logger.WarnContext(ctx, "workspaces not fenced", "runner", l.name, "error", err)
			}
		}
		c.reassignLost(ctx, down, c.now())
		if !waitChange(ctx, changed) {
			return
		}
	}
}

// fenceRunner tells a runner which workspaces went on elsewhere, and records
// what it has of them.
func (c *Coordinator) fenceRunner(ctx context.Context, l *runnerLink) error {
	req := &skerryv1.FenceWorkspacesRequest{}
	var told []string
	for _, b := range c.state.Read().BranchesOfRunner(l.name) {
		if _, done := l.fenced.Load(b.GetId()); !done {
			req.Fences = append(req.Fences, &skerryv1.Fence{Workspace: b.GetWorkspace(), Epoch: b.GetFence()})
			told = append(told, b.GetId())
		}
	}
	if len(req.GetFences()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	res, err := l.transfers.FenceWorkspaces(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	for _, id := range told {
		l.fenced.Store(id, true)
	}
	update := &raftlogv1.UpdateBranches{Runner: l.name}
	for _, ws := range res.Msg.GetWorkspaces() {
		update.Heads = append(update.Heads, raftHead(ws))
	}
	if len(update.GetHeads()) == 0 { // it never had any of them
		return nil
	}
	_, err = c.node.apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_UpdateBranches{UpdateBranches: update}})
	return err
}

// reassignLost moves the workspaces of runners that have been down for too long,
// where the operator wants that and there is a replica. Commits after it come
// back as a branch, should the runner.
func (c *Coordinator) reassignLost(ctx context.Context, down absences, now time.Time) {
	after := c.cfg.Replication.ReassignAfter.D()
	if after <= 0 {
		return
	}
	view := c.state.Read()
	for _, r := range view.Runners() {
		if r.GetState() != skerryv1.RunnerDown || c.links.get(r.GetName()) != nil || down.of(r, now) < after {
			continue
		}
		for _, ws := range view.WorkspacesOfRunner(r.GetName()) {
			if ws.GetReplica() == nil {
				continue
			}
			if _, _, err := c.ReassignWorkspace(ctx, ws.GetId(), "", true); err != nil && ctx.Err() == nil {
				c.logger.WarnContext(ctx, "workspace of a lost runner not moved", "workspace", ws.GetId(), "runner", r.GetName(), "error", err)
			}
		}
	}
}

package replication

import (
	"cmp"
	"context"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// recentExecutions is the longest list of executions that a runner returns.
const recentExecutions = 200

// CopyAhead gives a runner the files and environments of a workspace that stays in use, so that a visit
// has only later changes to copy. The copy at its home becomes the replica. Another is not recorded.
func (m *Migrator) CopyAhead(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	replicator := m.Mover.Replicator
	ws, err := m.Mover.latest(ctx, ws)
	switch {
	case err != nil || ws.GetHead().GetSeq() == 0 && ws.GetHead().GetEnvironments() == "":
		return err
	case to == ws.GetVisitHome() && !state.Behind(ws):
		return nil
	case to == ws.GetVisitHome():
		return replicator.replicateTo(ctx, ws, to, true)
	}
	source, target := m.Mover.Links.Get(ws.GetRunner()), m.Mover.Links.Get(to)
	if source == nil {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	if target == nil {
		return rpcerr.Unreachable(to)
	}
	ctx, cancel := context.WithTimeout(ctx, links.ReplicaTimeout)
	defer cancel()
	offered, from, err := replicator.offer(ctx, source, to, &skerryv1.OfferReplicaRequest{Workspace: ws.GetId(), Agent: ws.GetAgent(), Epoch: ws.GetEpoch(),
		Tree: ws.GetHead().GetDigest(), Commit: ws.GetHead().GetCommit(), Bundle: true})
	if err != nil {
		return err
	}
	_, err = target.Transfers.PullReplica(ctx, connect.NewRequest(&skerryv1.PullReplicaRequest{Workspace: ws.GetId(), Bundle: offered.GetBundle(), Source: from, Ahead: true}))
	return err
}

// Visit hands an idle workspace over for a visit, or back to its home, and holds its calls meanwhile.
// A workspace that has not arrived yet changes its destination.
func (m *Migrator) Visit(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	if ws.GetRestore() == nil {
		release := m.Gate.Hold(ws.GetId())
		err := m.beginVisit(ctx, ws, to)
		release()
		if err != nil {
			return err
		}
	} else if err := m.commitVisit(ctx, ws, to); err != nil {
		return err
	}
	return m.Restorer.restoreMoved(ctx, ws.GetId()) // after a failure, the leader's task repeats it
}

// beginVisit needs the gate held.
func (m *Migrator) beginVisit(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	from := m.Mover.Links.Get(ws.GetRunner())
	if from == nil {
		return rpcerr.Unreachable(ws.GetRunner())
	}
	if err := m.awaitUnused(ctx, from, ws, lastCalls, ws.GetId()); err != nil {
		return err
	}
	now, err := m.Mover.latest(ctx, m.Mover.Store.Read().Workspace(ws.GetId()))
	if err != nil {
		return err
	}
	if now.GetEpoch() != ws.GetEpoch() || now.GetRestore() != nil {
		return problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait for that move", "it is already being moved").Retry()
	}
	if err := leftBehind(now); err != nil {
		return err
	}
	if damage := m.Mover.Replicator.handoverDamage(from.Name, ws.GetId()); damage != nil {
		return damagedSource(problem.StoreFailed, ws.GetId(), to, damage)
	}
	if err := m.makeWay(ctx, now, to); err != nil {
		return err
	}
	return m.commitVisit(ctx, now, to)
}

// unused reports whether a workspace may give way to a visit: no command, write or environment has
// reached it, and calls without a runner do not select it.
func unused(view state.Reader, ws *raftlogv1.Workspace) bool {
	empty := ws.GetHead().GetSeq() == 0 && ws.GetHead().GetEnvironments() == ""
	return empty && ws.GetVisitHome() == "" && view.Agent(ws.GetAgent()).GetDefaultRunner() != ws.GetRunner()
}

// makeWay removes the agent's unused workspace from a runner that ws is about to visit.
// It leaves one that is in use, and the state then refuses the visit.
func (m *Migrator) makeWay(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	other, l := m.Mover.Store.Read().WorkspaceOf(ws.GetAgent(), to), m.Mover.Links.Get(to)
	if other == nil || l == nil {
		return nil
	}
	defer m.Gate.Hold(other.GetId())()
	if err := m.awaitUnused(ctx, l, other, lastCalls, ""); err != nil {
		return err
	}
	other, err := m.Mover.latest(ctx, other)
	if err != nil || other == nil || !unused(m.Mover.Store.Read(), other) {
		return err
	}
	// A command that is queued, or was cancelled before its start, has a record and a key but no commit.
	list := &skerryv1.ListExecutionsRequest{Limit: recentExecutions}
	recent, err := routing.Forward(ctx, routing.Target{Link: l, Workspace: other}, list, l.Executions.ListExecutions, routing.Reads)
	if err != nil || slices.ContainsFunc(recent.Msg.GetExecutions(), func(e *skerryv1.Execution) bool { return e.GetWorkspace() == other.GetId() }) {
		return err
	}
	return m.Mover.vacate(ctx, ws, l)
}

func (m *Migrator) commitVisit(ctx context.Context, ws *raftlogv1.Workspace, to string) error {
	store := m.Mover.Store
	op := &raftlogv1.ReassignWorkspace{Workspace: ws.GetId(), Epoch: ws.GetEpoch(), To: to, Visit: true, Handover: ws.GetRestore() == nil,
		BranchId: ids.New(ids.Branch, store.Read().Runner(ws.GetRunner()).GetNumber(), store.Now()).String()}
	if _, err := store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_ReassignWorkspace{ReassignWorkspace: op}}); err != nil {
		return err
	}
	m.Mover.countMove(ws.GetRunner(), to)
	m.Mover.Logger.InfoContext(ctx, "workspace moves for a visit", "workspace", ws.GetId(), "from", ws.GetRunner(), "to", to, "home", state.HomeOf(ws))
	return nil
}

// Hosts returns a test that says why a workspace cannot visit a runner, or returns "".
func (m *Migrator) Hosts(ws *raftlogv1.Workspace) func(runner string) string {
	view := m.Mover.Store.Read()
	allowed := m.tokensAllow(view.Runner(state.HomeOf(ws)), ws.GetAgent())
	return func(runner string) string {
		other := cmp.Or(view.WorkspaceOf(ws.GetAgent(), runner), view.WorkspaceNamed(ws.GetAgent(), runner))
		switch {
		case other != nil && other.GetId() != ws.GetId() && !unused(view, other):
			return "the agent has another workspace there"
		case !allowed(runner):
			return "one of the agent's tokens does not allow it"
		case runner != ws.GetRunner() && (!m.Mover.Replicator.mayTake(view, ws, runner) || !movesBundles(view, m.Mover.Links.Get(runner), m.Mover.Links.Get(runner))):
			return "it cannot take the workspace and its environments"
		}
		return ""
	}
}

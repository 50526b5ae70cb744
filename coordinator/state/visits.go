package state

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// indexVisit has the workspaces that are on a visit, by agent and home, and the branches that visits have left.
const indexVisit = "visit"

// HomeOf returns the runner whose name selects a workspace: its own, or the one that it returns to from a visit.
func HomeOf(w *raftlogv1.Workspace) string { return cmp.Or(w.GetVisitHome(), w.GetRunner()) }

// WorkspaceNamed finds the agent's workspace that a runner's name selects, wherever it is now.
func (r Reader) WorkspaceNamed(agent, runner string) *raftlogv1.Workspace {
	if w := r.WorkspaceOf(agent, runner); w != nil && w.GetVisitHome() == "" {
		return w
	}
	return first[raftlogv1.Workspace](r.txn, tableWorkspaces, indexVisit, agent, runner)
}

// Visitors lists the workspaces that are on a visit.
func (r Reader) Visitors() []*raftlogv1.Workspace {
	return all[raftlogv1.Workspace](r.txn, tableWorkspaces, indexVisit)
}

// VisitCopies lists the branches that visits have left.
func (r Reader) VisitCopies() []*raftlogv1.Branch {
	return all[raftlogv1.Branch](r.txn, tableBranches, indexVisit)
}

// mayVisit refuses a move that would give a runner's name two workspaces, or a visit without a permanent home.
func (p processor) mayVisit(w *raftlogv1.Workspace, op *raftlogv1.ReassignWorkspace) *raftlogv1.Answer {
	if away := p.WorkspaceNamed(w.GetAgent(), op.GetTo()); away.GetVisitHome() != "" && away.GetId() != w.GetId() {
		return refuse(problem.AlreadyExists, "to", "the agent has another workspace on runner %q, which is visiting %q", op.GetTo(), away.GetRunner())
	}
	if op.GetVisit() && (w.GetLost() || p.PoolRunner(op.GetTo()) || p.PoolRunner(w.GetRunner())) {
		return refuse(problem.InvalidArgument, "to", "only an intact workspace of a permanent runner visits, and only another permanent runner")
	}
	return nil
}

// noteVisit precedes the change of w's runner. A move that is no visit makes the new runner the home.
func (p processor) noteVisit(cmd *raftlogv1.Command, w *raftlogv1.Workspace, op *raftlogv1.ReassignWorkspace) {
	if !op.GetVisit() {
		p.leaveHome(w, op.GetTo())
		return
	}
	if w.GetVisitHome() == "" {
		w.VisitHome = w.GetRunner()
		p.keepAt(cmd, w, w.GetRunner())
	}
	if w.GetRestore() != nil { // it never served a call there
		p.markCopy(op.GetBranchId(), true)
	}
	if w.GetVisitHome() == op.GetTo() {
		w.VisitHome = ""
	}
}

// settle ends a visit without a move: the visited runner becomes the home. The epoch stays, so running commands continue.
func (p processor) settle(w *raftlogv1.Workspace, op *raftlogv1.ReassignWorkspace) *raftlogv1.Answer {
	visiting := w.GetVisitHome() != "" && w.GetRunner() == op.GetTo() && w.GetEpoch() == op.GetEpoch()
	intact := w.GetRestore() == nil && !w.GetLost()
	if !visiting || !intact {
		return refuse(problem.Fenced, "workspace", "the workspace is not visiting runner %q at epoch %d", op.GetTo(), op.GetEpoch())
	}
	w = proto.CloneOf(w)
	p.leaveHome(w, w.GetRunner())
	p.put(tableWorkspaces, w)
	return workspaceAnswer(w)
}

// leaveHome makes another runner the home of w. The old one keeps an ordinary branch, because it has the idempotency keys.
func (p processor) leaveHome(w *raftlogv1.Workspace, to string) {
	if agent := p.Agent(w.GetAgent()); agent.GetDefaultRunner() == HomeOf(w) {
		agent = proto.CloneOf(agent)
		agent.DefaultRunner = to
		p.put(tableAgents, agent)
	}
	for _, b := range p.BranchesOfWorkspace(w.GetId()) {
		if b.GetRunner() == w.GetVisitHome() && b.GetRunner() != to {
			p.markCopy(b.GetId(), false)
		}
	}
	w.VisitHome = ""
}

func (p processor) markCopy(branch string, isCopy bool) {
	if b := proto.CloneOf(p.Branch(branch)); b != nil {
		b.Copy = isCopy
		p.put(tableBranches, b)
	}
}

// strandVisitors lets the workspaces of a removed runner stay where they are visiting.
func (p processor) strandVisitors(home string) {
	for _, w := range p.Visitors() {
		if w.GetVisitHome() == home {
			w = proto.CloneOf(w)
			p.leaveHome(w, w.GetRunner())
			p.put(tableWorkspaces, w)
		}
	}
}

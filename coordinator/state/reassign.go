package state

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const indexEnvironment = "environment" // workspaces by the environments that moved with them

// WorkspaceWith finds the workspace that an environment or revision moved with.
func (r Reader) WorkspaceWith(id string) *raftlogv1.Workspace {
	return first[raftlogv1.Workspace](r.txn, tableWorkspaces, indexEnvironment, id)
}

// reassignWorkspace gives a workspace to a runner under the next epoch. What the
// old runner has becomes a branch.
func (p processor) reassignWorkspace(cmd *raftlogv1.Command, op *raftlogv1.ReassignWorkspace) *raftlogv1.Answer {
	w := p.Workspace(op.GetWorkspace())
	if w == nil {
		return refuse(problem.NotFound, "workspace", "no workspace %q", op.GetWorkspace())
	}
	if op.GetSettle() {
		return p.settle(w, op)
	}
	if refusal := p.mayMove(w, op); refusal != nil {
		return refusal
	}
	p.leaveBranch(cmd, w, op.GetBranchId())
	w = proto.CloneOf(w)
	if p.Pilot(op.GetTo()) != nil {
		p.keepAt(cmd, w, w.GetHome())
	}
	p.noteVisit(cmd, w, op)
	from := source(w)
	if op.GetBackup() != nil {
		from = proto.CloneOf(op.GetBackup())
		w.Epoch = max(w.GetEpoch(), from.GetEpoch())
	}
	from.Visit = op.GetVisit()
	if p.ActiveVersion() >= foundEpochVersion { // a state from an older snapshot can be behind the runner
		w.Epoch = max(w.GetEpoch(), w.GetLoss().GetFound().GetEpoch())
	}
	w.Epoch++
	w.Runner, w.Restore, w.Lost, w.Loss = op.GetTo(), from, false, nil
	w.Head = &raftlogv1.Head{WorkspaceId: w.GetId(), Epoch: w.GetEpoch(), Seq: from.GetSeq(), Digest: from.GetDigest(), Commit: from.GetCommit(),
		Environments: from.GetEnvironments(), State: skerryv1.WorkspaceRestoring}
	if op.GetHandover() {
		w.Handover = op.GetBranchId()
	} else if op.GetAcceptLoss() {
		w.Handover = ""
	}
	if LastReplica(w).GetRunner() == op.GetTo() {
		w.Replica, w.MissingReplica = nil, nil // what is there becomes the workspace itself
	}
	p.setHome(w)
	p.put(tableWorkspaces, w)
	return workspaceAnswer(w)
}

// leaveBranch records what the current runner has of w. If that runner lost all of it, only a visit
// leaves a branch, which becomes readable if the runner's disk returns.
func (p processor) leaveBranch(cmd *raftlogv1.Command, w *raftlogv1.Workspace, id string) {
	p.changes.mark(tableBranches) // wakes the task that restores workspaces
	head := w.GetHead()
	has := &raftlogv1.Replica{Epoch: w.GetEpoch(), Seq: head.GetSeq(), Digest: head.GetDigest(), Commit: head.GetCommit()}
	state := skerryv1.BranchAway
	switch found := w.GetLoss().GetFound(); {
	case w.GetLoss() == nil:
	case found != nil && p.branchAt(w.GetId(), w.GetRunner(), found.GetEpoch()) == nil:
		has = found
	case p.lostOnVisit(w):
		state = skerryv1.BranchLost
	default:
		return
	}
	p.put(tableBranches, &raftlogv1.Branch{Id: id, Workspace: w.GetId(), Agent: w.GetAgent(), Runner: w.GetRunner(), Epoch: has.GetEpoch(),
		Fence: has.GetEpoch() + 1, Seq: has.GetSeq(), Digest: has.GetDigest(), Commit: has.GetCommit(), State: state, Created: cmd.GetTime(),
		Bytes: head.GetBytes()})
}

// source returns the best copy for a workspace to continue from: its replica, the
// source of an unfinished restore, or what is left on a runner that lost its head.
func source(w *raftlogv1.Workspace) *raftlogv1.Replica {
	replica, found, restore := w.GetReplica(), w.GetLoss().GetFound(), w.GetRestore()
	switch {
	case found != nil && (replica == nil || !current(w, replica) && newer(found, replica)):
		return proto.CloneOf(found)
	case replica != nil && !newer(restore, replica):
		return proto.CloneOf(replica)
	case restore != nil:
		return proto.CloneOf(restore)
	}
	return &raftlogv1.Replica{}
}

func newer(a, b *raftlogv1.Replica) bool {
	return a.GetEpoch() >= b.GetEpoch() && a.GetSeq() > b.GetSeq()
}

// current reports whether a copy has the workspace's head and environments.
func current(w *raftlogv1.Workspace, c *raftlogv1.Replica) bool {
	return c.GetCommit() == w.GetHead().GetCommit() && c.GetEnvironments() == w.GetHead().GetEnvironments()
}

func (p processor) mayMove(w *raftlogv1.Workspace, op *raftlogv1.ReassignWorkspace) *raftlogv1.Answer {
	branches := p.BranchesOfWorkspace(w.GetId())
	inPlace := w.GetRunner() == op.GetTo()
	switch {
	case op.GetBranchId() == "" || p.Branch(op.GetBranchId()) != nil:
		return refuse(problem.InvalidArgument, "branchId", "is empty or used")
	case w.GetEpoch() != op.GetEpoch():
		return refuse(problem.Fenced, "workspace", "the workspace is at epoch %d, not %d", w.GetEpoch(), op.GetEpoch())
	case p.Runner(op.GetTo()) == nil:
		return refuse(problem.NoRunner, "to", "no runner %q", op.GetTo())
	case inPlace && !(w.GetLost() && p.Recovers()):
		return refuse(problem.InvalidArgument, "to", "the workspace is on runner %q", op.GetTo())
	case !inPlace && p.WorkspaceOf(w.GetAgent(), op.GetTo()) != nil:
		return refuse(problem.AlreadyExists, "to", "the agent has another workspace on runner %q", op.GetTo())
	case !inPlace && p.Erasing(w.GetAgent(), op.GetTo()):
		return stillErasing("to", op.GetTo())
	case len(branches) >= MaxBranches && w.GetLoss() == nil:
		return refuse(problem.LimitExceeded, "workspace", "the workspace has %d branches", len(branches))
	}
	if refusal := p.mayVisit(w, op); refusal != nil {
		return refusal
	}
	if refusal := p.mayEnterPool(w, op.GetTo()); refusal != nil && !inPlace {
		return refusal
	}
	for _, b := range branches {
		if b.GetRunner() == op.GetTo() && !p.Recovers() {
			return refuse(problem.AlreadyExists, "to", "runner %q holds branch %s of the workspace", op.GetTo(), b.GetId())
		}
	}
	if lacks := MoveWouldLack(w); lacks != "" && !op.GetAcceptLoss() && !op.GetHandover() {
		return refuse(problem.ReplicaBehind, "acceptLoss", "%s", lacks)
	}
	return nil
}

// MoveWouldLack describes what no other copy has of a workspace, or returns "".
func MoveWouldLack(w *raftlogv1.Workspace) string {
	from := source(w)
	if current(w, from) {
		return ""
	}
	what := fmt.Sprintf("commits %d to %d of the workspace", from.GetSeq()+1, w.GetHead().GetSeq())
	if from.GetCommit() == w.GetHead().GetCommit() {
		what = "the latest changes to the workspace's environments"
	}
	if from.GetSeq() == 0 && w.GetHead().GetSeq() > 0 {
		what = "there is no replica, so the workspace would start empty: " + what
	}
	if w.GetLoss() != nil {
		return fmt.Sprintf("%s were lost on runner %q", what, w.GetRunner())
	}
	return fmt.Sprintf("%s exist only on runner %q; they would become a branch when it returns", what, w.GetRunner())
}

// endRestore opens a moved workspace for calls, or marks it lost.
func (p processor) endRestore(cmd *raftlogv1.Command, op *raftlogv1.EndRestore) *raftlogv1.Answer {
	w := p.Workspace(op.GetWorkspace())
	if w == nil {
		return refuse(problem.NotFound, "workspace", "no workspace %q", op.GetWorkspace())
	}
	from := w.GetRestore()
	if w.GetEpoch() != op.GetEpoch() || from == nil {
		return workspaceAnswer(w)
	}
	if from.GetVisit() && op.GetHandedOver() && !op.GetSourceMissing() {
		p.markCopy(w.GetHandover(), true)
	}
	w = proto.CloneOf(w)
	w.Restore, w.Handover = nil, ""
	if op.GetSourceMissing() {
		w.Lost, w.Loss = true, &raftlogv1.Loss{}
		if w.GetReplica() == nil || w.GetReplica().GetRunner() == from.GetRunner() {
			w.Replica, w.MissingReplica = nil, from
		}
		p.notifyLoss(cmd, w)
	} else {
		w.Head, w.EnvironmentIds = proto.CloneOf(op.GetHead()), slices.Clone(op.GetEnvironmentIds())
		if p.Recovers() && !op.GetHandedOver() && from.GetForkOf() == "" {
			p.notifyRestore(cmd, w, from)
		}
	}
	p.put(tableWorkspaces, w)
	return workspaceAnswer(w)
}

// notifyRestore is sent even if the copy looked complete: a runner acknowledges a
// commit shortly before the coordinators record it.
func (p processor) notifyRestore(cmd *raftlogv1.Command, w *raftlogv1.Workspace, from *raftlogv1.Replica) {
	text := fmt.Sprintf("workspace %s was restored on runner %q from a copy of snapshot %d; it contains no later changes", w.GetId(), w.GetRunner(), from.GetSeq())
	if from.GetSeq() == 0 {
		text = fmt.Sprintf("workspace %s starts empty on runner %q", w.GetId(), w.GetRunner())
	}
	if p.ActiveVersion() >= visitLossVersion {
		text += p.describeLostResults(w)
	}
	p.deliver(w.GetAgent(), &raftlogv1.InboxEntry{Time: cmd.GetTime(), Kind: EntryWorkspaceRestored, Id: w.GetId(), Text: text})
}

// describeLostResults continues the notice of a restore, if the previous runner was removed or has lost its data.
func (p processor) describeLostResults(w *raftlogv1.Workspace) string {
	for _, b := range p.BranchesOfWorkspace(w.GetId()) {
		if b.GetFence() != w.GetEpoch() {
			continue
		}
		lost := fmt.Sprintf(". Any later changes on runner %q are lost, even the results of commands that completed", b.GetRunner())
		if p.Runner(b.GetRunner()) == nil {
			return lost
		}
		if b.GetState() == skerryv1.BranchLost {
			return lost + ". If that runner starts with its previous data_dir, they become readable in branch " + b.GetId()
		}
	}
	return ""
}

func (p processor) removeWorkspace(_ *raftlogv1.Command, op *raftlogv1.RemoveWorkspace) *raftlogv1.Answer {
	w := p.Workspace(op.GetWorkspace())
	if w == nil || w.GetEpoch() != op.GetEpoch() || len(p.BranchesOfWorkspace(w.GetId())) > 0 {
		return refuse(problem.NotFound, "workspace", "workspace %q does not exist or has moved", op.GetWorkspace())
	}
	p.remove(tableWorkspaces, w)
	return workspaceAnswer(w)
}

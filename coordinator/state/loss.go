package state

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const indexReplica = "replica" // workspaces by the runner of their replica

// LastReplica returns the last recorded replica, even if it is missing.
func LastReplica(w *raftlogv1.Workspace) *raftlogv1.Replica {
	return cmp.Or(w.GetReplica(), w.GetMissingReplica())
}

// ReplicatedTo lists the workspaces whose LastReplica is on a runner.
func (r Reader) ReplicatedTo(runner string) []*raftlogv1.Workspace {
	return all[raftlogv1.Workspace](r.txn, tableWorkspaces, indexReplica, runner)
}

// Recovers reports whether all coordinators support store checks, handovers and
// environments that follow their workspace.
func (r Reader) Recovers() bool { return r.ActiveVersion() >= recoveryVersion }

// DescribeLoss says why a workspace is lost and how to get it back.
func DescribeLoss(w *raftlogv1.Workspace) (cause, remedy string) {
	return describeLoss(w, lostInMove(w))
}

// lostInMove reports whether a workspace never arrived on its runner, because the source of its restore was gone.
func lostInMove(w *raftlogv1.Workspace) bool {
	return w.GetLoss() != nil && w.GetLoss().GetFound() == nil && w.GetHead().GetState() == skerryv1.WorkspaceRestoring
}

func describeLoss(w *raftlogv1.Workspace, inMove bool) (cause, remedy string) {
	reassign := "skerry workspace reassign " + w.GetId()
	switch from := source(w); {
	case current(w, from):
		remedy = "an admin can restore it with: " + reassign
	case from.GetCommit() == w.GetHead().GetCommit():
		remedy = "an admin can continue with all files, but without the latest changes to environments, with: " + reassign + " --accept-loss"
	case from.GetSeq() == 0:
		remedy = "an admin can restore it from a backup (docs/operate/backup.md), or start it empty with: " + reassign + " --accept-loss"
	default:
		remedy = fmt.Sprintf("an admin can continue from snapshot %d on runner %q with: %s --accept-loss", from.GetSeq(), from.GetRunner(), reassign)
	}
	if w.GetLoss() == nil {
		return fmt.Sprintf("runner %q of workspace %s was removed", w.GetRunner(), w.GetId()), remedy
	}
	if inMove {
		return fmt.Sprintf("workspace %s did not arrive on runner %q: the runner with its files was removed, or no longer has them", w.GetId(), w.GetRunner()), remedy
	}
	return fmt.Sprintf("runner %q no longer has the latest state of workspace %s (snapshot %d): a data_dir was wiped, replaced or restored from a backup",
		w.GetRunner(), w.GetId(), w.GetHead().GetSeq()), "restart the runner with the data_dir that it last used, or " + remedy
}

// recordStore applies the result of checking a runner's store.
func (p processor) recordStore(cmd *raftlogv1.Command, op *raftlogv1.RecordStore) *raftlogv1.Answer {
	runner := proto.CloneOf(p.Runner(op.GetRunner()))
	if runner == nil {
		return refuse(problem.NoRunner, "runner", "no runner %q", op.GetRunner())
	}
	runner.StoreId = cmp.Or(op.GetStoreId(), runner.GetStoreId())
	p.put(tableRunners, runner) // also wakes the task that restores workspaces
	for _, f := range op.GetFindings() {
		switch w := proto.CloneOf(p.Workspace(f.GetWorkspace())); {
		case w == nil:
		case f.GetKind() == skerryv1.CopyBranch:
			p.recordBranch(cmd, op.GetRunner(), f)
		case f.GetKind() == skerryv1.CopyReplica:
			p.recordReplica(cmd, w, op.GetRunner(), f)
		case w.GetRunner() == op.GetRunner():
			p.recordWorkspace(cmd, w, f)
		}
	}
	return counted(len(op.GetFindings()))
}

func (p processor) recordWorkspace(cmd *raftlogv1.Command, w *raftlogv1.Workspace, f *raftlogv1.Finding) {
	if w.GetEpoch() != f.GetEpoch() || w.GetRestore() != nil {
		return
	}
	wasLost := w.GetLost()
	w.Lost, w.Loss = !f.GetIntact(), nil
	if w.GetLost() {
		w.Loss = &raftlogv1.Loss{Found: proto.CloneOf(f.GetFound())}
	}
	if recovering := p.putOrRecover(cmd, w, f.GetBranchId()); !recovering && w.GetLost() && !wasLost {
		p.notifyLoss(cmd, w)
	}
}

func (p processor) recordReplica(cmd *raftlogv1.Command, w *raftlogv1.Workspace, runner string, f *raftlogv1.Finding) {
	replica := LastReplica(w)
	if replica.GetRunner() != runner {
		return
	}
	w.Replica, w.MissingReplica = nil, replica
	if f.GetIntact() {
		w.Replica, w.MissingReplica = replica, nil
	}
	p.putOrRecover(cmd, w, f.GetBranchId())
}

func (p processor) recordBranch(cmd *raftlogv1.Command, runner string, f *raftlogv1.Finding) {
	b := proto.CloneOf(p.branchAt(f.GetWorkspace(), runner, f.GetEpoch()))
	if b == nil {
		return
	}
	if !f.GetIntact() && b.GetState() != skerryv1.BranchLost {
		p.notifyHomeLoss(cmd, b)
	}
	b.State = skerryv1.BranchLost
	if f.GetIntact() {
		b.State = skerryv1.BranchAway // until the runner confirms the fence
	}
	p.put(tableBranches, b)
}

// putOrRecover stores w. If its runner lost it and a complete copy exists, it also
// starts a restore on the same runner. A visiting workspace returns to its home instead.
func (p processor) putOrRecover(cmd *raftlogv1.Command, w *raftlogv1.Workspace, branchID string) (recovering bool) {
	op := &raftlogv1.ReassignWorkspace{Workspace: w.GetId(), Epoch: w.GetEpoch(), To: w.GetRunner(), BranchId: branchID}
	if p.lostOnVisit(w) {
		op.To = w.GetVisitHome()
		// What the home lacks becomes a branch. If the home has nothing, an admin decides.
		op.AcceptLoss = w.GetReplica() != nil
	}
	p.put(tableWorkspaces, w)
	return w.GetLoss() != nil && p.reassignWorkspace(cmd, op).GetFailure() == nil
}

// lostOnVisit reports whether the runner that w visits is in the cluster, but no longer has it.
func (r Reader) lostOnVisit(w *raftlogv1.Workspace) bool {
	return w.GetLoss() != nil && w.GetVisitHome() != "" && r.ActiveVersion() >= visitLossVersion
}

func (p processor) notifyLoss(cmd *raftlogv1.Command, w *raftlogv1.Workspace) {
	cause, remedy := describeLoss(w, lostInMove(w) && p.ActiveVersion() >= visitLossVersion)
	p.deliver(w.GetAgent(), &raftlogv1.InboxEntry{Time: cmd.GetTime(), Kind: EntryWorkspaceLost, Id: w.GetId(), Text: cause + "; " + remedy})
}

// notifyHomeLoss reports that a branch is lost, if the home of a visiting workspace had it. That runner also had the workspace's queue.
func (p processor) notifyHomeLoss(cmd *raftlogv1.Command, b *raftlogv1.Branch) {
	w := p.Workspace(b.GetWorkspace())
	if w.GetVisitHome() != b.GetRunner() || p.ActiveVersion() < visitLossVersion {
		return
	}
	text := fmt.Sprintf("Runner %s returned without its data, so any commands of workspace %s that were still queued are lost. "+
		"The workspace is visiting runner %s, where running commands continue. List your executions, and submit the missing ones again.", b.GetRunner(), w.GetId(), w.GetRunner())
	p.deliver(w.GetAgent(), &raftlogv1.InboxEntry{Time: cmd.GetTime(), Kind: EntryExecutionsLost, Id: w.GetId(), Text: text})
}

// forgetReplicas marks the replicas on a removed runner as missing.
func (p processor) forgetReplicas(runner string) {
	for _, w := range p.ReplicatedTo(runner) {
		w = proto.CloneOf(w)
		w.Replica, w.MissingReplica = nil, LastReplica(w)
		p.put(tableWorkspaces, w)
	}
}

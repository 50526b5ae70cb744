package state

import (
	"cmp"
	"math"

	"github.com/hashicorp/go-memdb"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// MaxBranches bounds the branches of one workspace.
const MaxBranches = 64

const (
	indexWorkspace = "workspace" // branches by workspace and id
	indexBehind    = "behind"    // workspaces whose head is not replicated, by policy and id
	indexRestore   = "restore"   // workspaces that their new runner is to restore
	// configured stands for the policy of workspaces that name none.
	configured = "configured"
)

// behindIndex has no workspaces that nobody is to replicate: it would be a fifth
// of the memory of a large state for nothing.
func behindIndex(byDefault bool) *memdb.IndexSchema {
	return some(unique(indexBehind, func(w *raftlogv1.Workspace) string {
		policy := ReplicationPolicy(w)
		return only(Behind(w) && policy != skerryv1.ReplicateNone && (policy != "" || byDefault), cmp.Or(policy, configured))
	}, (*raftlogv1.Workspace).GetId))
}

// Behind reports whether the workspace has a commit or an environment that its
// replica lacks, and can be copied from its runner.
func Behind(w *raftlogv1.Workspace) bool {
	used := w.GetHead().GetSeq() > 0 || w.GetHead().GetEnvironments() != "" || w.GetReplica().GetEnvironments() != ""
	same := w.GetReplica() != nil && current(w, w.GetReplica())
	return used && !same && w.GetRestore() == nil && !w.GetLost()
}

// Branch finds a branch by id.
func (r Reader) Branch(id string) *raftlogv1.Branch {
	return first[raftlogv1.Branch](r.txn, tableBranches, indexID, id)
}

// BranchesOfWorkspace lists a workspace's branches, oldest first.
func (r Reader) BranchesOfWorkspace(id string) []*raftlogv1.Branch {
	return while(rows[*raftlogv1.Branch](r.txn.LowerBound(tableBranches, indexWorkspace, id, "")), math.MaxInt, func(b *raftlogv1.Branch) bool {
		return b.GetWorkspace() == id
	})
}

// BranchesOfRunner lists what a runner has of workspaces that went on elsewhere.
func (r Reader) BranchesOfRunner(runner string) []*raftlogv1.Branch {
	return all[raftlogv1.Branch](r.txn, tableBranches, indexRunner, runner)
}

// BranchesOfAgent lists what runners have of an agent's workspaces that went on
// elsewhere, by runner.
func (r Reader) BranchesOfAgent(agent string) []*raftlogv1.Branch {
	return while(rows[*raftlogv1.Branch](r.txn.LowerBound(tableBranches, indexOwner, agent, "")), math.MaxInt, func(b *raftlogv1.Branch) bool {
		return b.GetAgent() == agent
	})
}

// RunnersWithBranches are those that have, or had when they were last seen,
// something of a workspace that went on elsewhere.
func (r Reader) RunnersWithBranches() map[string]bool {
	out := make(map[string]bool)
	for _, b := range all[raftlogv1.Branch](r.txn, tableBranches, indexRunner) {
		out[b.GetRunner()] = true
	}
	return out
}

// BranchOf finds a branch of an agent on a runner, so that what the runner has
// of the agent stays addressable.
func (r Reader) BranchOf(agent, runner string) *raftlogv1.Branch {
	return first[raftlogv1.Branch](r.txn, tableBranches, indexOwner, agent, runner)
}

// Restoring lists the workspaces that their new runner is to restore.
func (r Reader) Restoring() []*raftlogv1.Workspace {
	return all[raftlogv1.Workspace](r.txn, tableWorkspaces, indexRestore)
}

// Unreplicated lists the workspaces of a policy ("": of none of their own) whose
// head is not replicated, at most so many, behind the one named.
func (r Reader) Unreplicated(policy, after string, most int) []*raftlogv1.Workspace {
	policy = cmp.Or(policy, configured)
	var out []*raftlogv1.Workspace
	for w := range rows[*raftlogv1.Workspace](r.txn.LowerBound(tableWorkspaces, indexBehind, policy, after)) {
		if len(out) >= most || cmp.Or(ReplicationPolicy(w), configured) != policy {
			break
		}
		if w.GetId() != after {
			out = append(out, w)
		}
	}
	return out
}

func workspaceAnswer(w *raftlogv1.Workspace) *raftlogv1.Answer {
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Workspace{Workspace: w}}
}

func (p processor) setReplication(_ *raftlogv1.Command, op *raftlogv1.SetReplication) *raftlogv1.Answer {
	w := p.Workspace(op.GetWorkspace())
	if w == nil {
		return refuse(problem.NotFound, "workspace", "no workspace %q", op.GetWorkspace())
	}
	if op.GetTarget() != "" && p.Runner(op.GetTarget()) == nil {
		return refuse(problem.NoRunner, "target", "no runner %q", op.GetTarget())
	}
	w = proto.CloneOf(w)
	w.ReplicationPolicy, w.ReplicationIntervalS, w.ReplicationTarget = op.GetPolicy(), op.GetIntervalS(), op.GetTarget()
	p.put(tableWorkspaces, w)
	return workspaceAnswer(w)
}

// setReplica records a copy of a head. One of an epoch that is over, or older
// than the one that is known, changes nothing.
func (p processor) setReplica(cmd *raftlogv1.Command, op *raftlogv1.SetReplica) *raftlogv1.Answer {
	w, replica := p.Workspace(op.GetWorkspace()), op.GetReplica()
	if w == nil {
		return refuse(problem.NotFound, "workspace", "no workspace %q", op.GetWorkspace())
	}
	stale := replica.GetEpoch() != w.GetEpoch() || replica.GetRunner() == w.GetRunner() ||
		(w.GetReplica().GetEpoch() == replica.GetEpoch() && w.GetReplica().GetSeq() > replica.GetSeq())
	if !stale {
		w = proto.CloneOf(w)
		p.noteFormerReplica(w, replica.GetRunner())
		w.Replica, w.MissingReplica = proto.CloneOf(replica), nil
		w.Replica.Time = cmd.GetTime()
		p.put(tableWorkspaces, w)
	}
	return workspaceAnswer(w)
}

// updateBranches takes over what a runner that returned has.
func (p processor) updateBranches(_ *raftlogv1.Command, op *raftlogv1.UpdateBranches) *raftlogv1.Answer {
	var done raftlogv1.HeadsUpdated
	for _, head := range op.GetHeads() {
		if p.updateBranch(op.GetRunner(), head) {
			done.Changed++
		} else {
			done.Ignored++
		}
	}
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Heads{Heads: &done}}
}

// updateBranch takes over the newest commit of a branch and reports whether
// that was news. A runner keeps a branch from the moment on when it knows that
// it has one, which its state says.
func (p processor) updateBranch(runner string, head *raftlogv1.Head) bool {
	b := p.branchAt(head.GetWorkspaceId(), runner, head.GetEpoch())
	if b == nil || !NewsOfBranch(b, head) {
		return false
	}
	b = proto.CloneOf(b)
	b.Seq, b.Digest, b.Commit, b.Bytes = head.GetSeq(), head.GetDigest(), head.GetCommit(), head.GetBytes()
	if head.GetState() == skerryv1.WorkspaceFenced {
		b.State = skerryv1.BranchKept
	}
	p.put(tableBranches, b)
	return true
}

func (r Reader) branchAt(workspace, runner string, epoch uint64) *raftlogv1.Branch {
	for _, b := range r.BranchesOfWorkspace(workspace) {
		if b.GetRunner() == runner && b.GetEpoch() == epoch {
			return b
		}
	}
	return nil
}

// NewsOfBranch reports whether a head of a branch is later than the one that is
// known, or the first that its runner tells knowing that it is a branch.
func NewsOfBranch(b *raftlogv1.Branch, head *raftlogv1.Head) bool {
	if b.GetState() == skerryv1.BranchLost {
		return false
	}
	if head.GetSeq() != b.GetSeq() {
		return head.GetSeq() > b.GetSeq()
	}
	return head.GetState() == skerryv1.WorkspaceFenced && b.GetState() != skerryv1.BranchKept
}

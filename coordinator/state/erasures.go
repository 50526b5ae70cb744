package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// purgedSuffix marks the author of what a purged agent left in its project. No
// agent's name contains it, so a later agent of that name owns none of it.
const purgedSuffix = " (purged)"

// DeletedWorkspaces lists the workspaces that a deletion removes entirely.
func (r Reader) DeletedWorkspaces(d *raftlogv1.Deletion) (out []*raftlogv1.Workspace) {
	if w := r.Workspace(d.GetTarget()); w != nil && d.GetKind() == skerryv1.DeletesWorkspace {
		out = append(out, w)
	}
	for _, name := range d.GetAgents() {
		out = append(out, r.WorkspacesOfAgent(name)...)
	}
	return out
}

// Erasures lists what each runner must remove for a deletion that is not executed yet.
func (r Reader) Erasures(d *raftlogv1.Deletion) (out []*raftlogv1.Erasure) {
	if b := r.Branch(d.GetTarget()); b != nil && d.GetKind() == skerryv1.DeletesBranch {
		out = append(out, &raftlogv1.Erasure{Runner: b.GetRunner(), Workspace: b.GetWorkspace(), Agent: b.GetAgent(), Epoch: b.GetEpoch()})
	}
	for _, w := range r.DeletedWorkspaces(d) {
		holders := append([]string{w.GetRunner(), w.GetHome(), LastReplica(w).GetRunner(), w.GetRestore().GetRunner()}, w.GetFormerReplicas()...)
		for _, b := range r.BranchesOfWorkspace(w.GetId()) {
			holders = append(holders, b.GetRunner())
		}
		slices.Sort(holders)
		for _, runner := range slices.Compact(holders) {
			out = append(out, &raftlogv1.Erasure{Runner: runner, Workspace: w.GetId(), Agent: w.GetAgent()})
		}
	}
	return slices.DeleteFunc(out, func(e *raftlogv1.Erasure) bool { return r.Runner(e.GetRunner()) == nil })
}

// noteFormerReplica remembers the runner that loses w's replica to another.
func (p processor) noteFormerReplica(w *raftlogv1.Workspace, next string) {
	if old := LastReplica(w).GetRunner(); p.Reclaims() && old != "" && old != next {
		known := slices.DeleteFunc(w.GetFormerReplicas(), func(name string) bool { return name == old || p.Runner(name) == nil })
		w.FormerReplicas = append(known, old)
	}
}

// executeDeletion removes the records, and lists what runners must erase.
func (p processor) executeDeletion(cmd *raftlogv1.Command, op *raftlogv1.DeletionStep) *raftlogv1.Answer {
	d := proto.CloneOf(p.Deletion(op.GetId()))
	if d == nil || d.GetExecuted() {
		return counted(0)
	}
	d.Executed, d.Erasures = true, p.Erasures(d)
	var guests []*raftlogv1.Erasure
	for _, runner := range op.GetInstanceRunners() {
		for _, agent := range d.GetAgents() {
			if !slices.ContainsFunc(d.Erasures, func(e *raftlogv1.Erasure) bool { return e.GetRunner() == runner && e.GetAgent() == agent }) {
				guests = append(guests, &raftlogv1.Erasure{Runner: runner, Agent: agent})
			}
		}
	}
	d.Erasures = append(d.Erasures, guests...)
	if b := p.Branch(d.GetTarget()); b != nil && d.GetKind() == skerryv1.DeletesBranch {
		if p.Workspace(b.GetWorkspace()).GetRestore() != nil {
			return refuse(problem.WorkspaceMoving, "branch", "the workspace's restore may need branch %s", b.GetId())
		}
		p.remove(tableBranches, b)
	}
	for _, w := range p.DeletedWorkspaces(d) {
		p.dropWorkspace(cmd, w)
	}
	for _, name := range d.GetAgents() {
		p.archiveAgent(cmd, &raftlogv1.ArchiveAgent{Name: name})
	}
	header := p.cluster()
	header.LastDeletion = cmd.GetTime()
	p.putCluster(header)
	p.put(tableDeletions, d)
	return p.confirmErasure(cmd, op)
}

func (p processor) dropWorkspace(cmd *raftlogv1.Command, w *raftlogv1.Workspace) {
	for _, b := range p.BranchesOfWorkspace(w.GetId()) {
		p.remove(tableBranches, b)
	}
	for _, t := range p.OpenTransfers() {
		if t.GetSource() == w.GetId() || t.GetTarget() == w.GetId() {
			p.cancelTransfer(cmd, &raftlogv1.CancelTransfer{Id: t.GetId()})
		}
	}
	p.remove(tableWorkspaces, w)
	if agent := proto.CloneOf(p.Agent(w.GetAgent())); agent.GetDefaultRunner() == HomeOf(w) {
		agent.DefaultRunner = ""
		if others := p.WorkspacesOfAgent(w.GetAgent()); len(others) > 0 {
			agent.DefaultRunner = HomeOf(others[0])
		}
		p.put(tableAgents, agent)
	}
}

// confirmErasure records that a runner is done. After the last one, nothing of the
// deletion remains.
func (p processor) confirmErasure(_ *raftlogv1.Command, op *raftlogv1.DeletionStep) *raftlogv1.Answer {
	d := proto.CloneOf(p.Deletion(op.GetId()))
	if !d.GetExecuted() {
		return counted(0)
	}
	d.Erasures = slices.DeleteFunc(d.Erasures, func(e *raftlogv1.Erasure) bool { return e.GetRunner() == op.GetRunner() })
	if len(d.GetErasures()) > 0 {
		p.put(tableDeletions, d)
		return counted(1)
	}
	for _, name := range d.GetAgents() {
		if a := p.Agent(name); a != nil {
			p.forgetAgent(a)
		}
	}
	p.remove(tableDeletions, d)
	return counted(1)
}

// forgetAgent frees an agent's name.
func (p processor) forgetAgent(a *raftlogv1.Agent) {
	name := a.GetName()
	for _, t := range p.TokensOf(name) {
		if t.GetRole() != skerryv1.RoleRunner {
			p.remove(tableTokens, t)
		}
	}
	for _, t := range p.TimersOf(name) {
		p.remove(tableTimers, t)
	}
	p.emptyInbox(name)
	if box := p.Inbox(name); box != nil {
		p.remove(tableInboxes, box)
	}
	for _, t := range p.TransfersOfAgent(name) {
		if skerryv1.TransferEnded(t.GetState()) {
			p.remove(tableTransfers, t)
		}
	}
	for _, child := range p.Children(name) { // a restore can bring back children that the purge did not include
		child = proto.CloneOf(child)
		child.Parent = ""
		p.put(tableAgents, child)
	}
	for _, n := range p.imageNamesOf(name) {
		p.remove(tableImageNames, n)
	}
	p.disown(name)
	p.remove(tableAgents, a)
}

// disown removes an agent's private records, and detaches its name from what stays.
func (p processor) disown(name string) {
	for _, quota := range all[raftlogv1.Record](p.txn, tableRecords, indexID, QuotaScope, QuotaKind, AgentQuota(name)) {
		p.remove(tableRecords, quota)
	}
	for _, r := range all[raftlogv1.Record](p.txn, tableRecords, indexAgent, name) {
		p.remove(tableRecords, r)
		if r = proto.CloneOf(r); r.GetScope() != "agent/"+name {
			r.Agent += purgedSuffix
			p.put(tableRecords, r)
		}
	}
	p.releasePrivateRecipes(name)
	for _, v := range p.ArtifactsBy(name) {
		v = proto.CloneOf(v)
		v.Agent += purgedSuffix
		p.put(tableArtifactVersions, v)
		if a := proto.CloneOf(p.Artifact(v.GetArtifact())); a.GetAgent() == name {
			a.Agent += purgedSuffix
			p.put(tableArtifacts, a)
		}
	}
}

package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Reclaims reports whether all coordinators support deletions, sizes and migrations.
func (r Reader) Reclaims() bool { return r.ActiveVersion() >= reclaimVersion }

// Deletion finds a deletion by id.
func (r Reader) Deletion(id string) *raftlogv1.Deletion {
	return first[raftlogv1.Deletion](r.txn, tableDeletions, indexID, id)
}

// Deletions lists the unfinished deletions, oldest first.
func (r Reader) Deletions() []*raftlogv1.Deletion {
	return all[raftlogv1.Deletion](r.txn, tableDeletions, indexID)
}

// Erasing reports whether a runner must still erase something of an agent. Until
// then the agent gets no workspace there, because the two would share environments.
func (r Reader) Erasing(agent, runner string) bool {
	return slices.ContainsFunc(r.Deletions(), func(d *raftlogv1.Deletion) bool {
		return slices.ContainsFunc(d.GetErasures(), func(e *raftlogv1.Erasure) bool { return e.GetAgent() == agent && e.GetRunner() == runner })
	})
}

func stillErasing(field, runner string) *raftlogv1.Answer {
	return refuse(problem.DeletionPending, field, "runner %q has not yet erased the agent's deleted data", runner)
}

func beingPurged(field string, a *raftlogv1.Agent) *raftlogv1.Answer {
	return refuse(problem.DeletionPending, field, "agent %q is being purged by %s", a.GetName(), a.GetDeletion())
}

// CheckDeletion returns why a deletion cannot be scheduled, or nil.
func (r Reader) CheckDeletion(d *raftlogv1.Deletion) *raftlogv1.Failure {
	switch target := d.GetTarget(); d.GetKind() {
	case skerryv1.DeletesWorkspace:
		if r.Workspace(target) == nil {
			return refuse(problem.NotFound, "workspace", "no workspace %.64q", target).GetFailure()
		}
	case skerryv1.DeletesBranch:
		if r.Branch(target) == nil {
			return refuse(problem.NotFound, "branch", "no branch %.64q", target).GetFailure()
		}
	case skerryv1.DeletesAgent:
		return r.checkPurge(d).GetFailure()
	default:
		return refuse(problem.InvalidArgument, "kind", "unknown kind of deletion").GetFailure()
	}
	return nil
}

func (r Reader) checkPurge(d *raftlogv1.Deletion) *raftlogv1.Answer {
	root := r.Agent(d.GetTarget())
	if root == nil {
		return refuse(problem.NotFound, "agent", "no agent %.64q", d.GetTarget())
	}
	for _, a := range append(r.Descendants(root.GetName()), root) {
		own := r.Deletion(a.GetDeletion())
		switch {
		case own != nil && own.GetTarget() != root.GetName():
			return beingPurged("agent", a)
		case !slices.Contains(d.GetAgents(), a.GetName()):
			return refuse(problem.InvalidArgument, "descendants", "agent %q has descendants, such as %q", root.GetName(), a.GetName())
		case slices.ContainsFunc(r.TokensOf(a.GetName()), func(t *raftlogv1.Token) bool { return t.GetRole() == skerryv1.RoleAdmin && t.GetRevoked() == nil }):
			return refuse(problem.InvalidArgument, "agent", "agent %q has an admin token that is not revoked", a.GetName())
		}
	}
	return nil
}

// scheduled returns the deletion that already has d's target, or nil.
func (r Reader) scheduled(d *raftlogv1.Deletion) *raftlogv1.Deletion {
	switch d.GetKind() {
	case skerryv1.DeletesWorkspace:
		return r.Deletion(r.Workspace(d.GetTarget()).GetDeletion())
	case skerryv1.DeletesBranch:
		return r.Deletion(r.Branch(d.GetTarget()).GetDeletion())
	}
	return r.Deletion(r.Agent(d.GetTarget()).GetDeletion())
}

func deletionAnswer(d *raftlogv1.Deletion) *raftlogv1.Answer {
	return &raftlogv1.Answer{Result: &raftlogv1.Answer_Deletion{Deletion: d}}
}

// scheduleDeletion starts an undo period, or shortens the one that the target has.
func (p processor) scheduleDeletion(_ *raftlogv1.Command, d *raftlogv1.Deletion) *raftlogv1.Answer {
	if failure := p.CheckDeletion(d); failure != nil {
		return &raftlogv1.Answer{Result: &raftlogv1.Answer_Failure{Failure: failure}}
	}
	if old := proto.CloneOf(p.scheduled(d)); old != nil {
		if d.GetDue().AsTime().Before(old.GetDue().AsTime()) {
			old.Due = d.GetDue()
			p.put(tableDeletions, old)
		}
		return deletionAnswer(old)
	}
	if d.GetId() == "" || p.Deletion(d.GetId()) != nil {
		return refuse(problem.InvalidArgument, "id", "is empty or used")
	}
	d = proto.CloneOf(d)
	p.put(tableDeletions, d)
	p.markTarget(d, d.GetId())
	return deletionAnswer(d)
}

// markTarget sets the deletion field of the records that d names.
func (p processor) markTarget(d *raftlogv1.Deletion, id string) {
	if w := proto.CloneOf(p.Workspace(d.GetTarget())); w != nil && d.GetKind() == skerryv1.DeletesWorkspace {
		w.Deletion = id
		p.put(tableWorkspaces, w)
	}
	if b := proto.CloneOf(p.Branch(d.GetTarget())); b != nil && d.GetKind() == skerryv1.DeletesBranch {
		b.Deletion = id
		p.put(tableBranches, b)
	}
	for _, name := range d.GetAgents() {
		if a := proto.CloneOf(p.Agent(name)); a != nil {
			a.Deletion = id
			p.put(tableAgents, a)
		}
	}
}

func (p processor) undoDeletion(_ *raftlogv1.Command, op *raftlogv1.DeletionStep) *raftlogv1.Answer {
	d := p.Deletion(op.GetId())
	if d == nil || d.GetExecuted() {
		return refuse(problem.NotFound, "deletionId", "no deletion %.64q is in its undo period", op.GetId())
	}
	p.markTarget(d, "")
	p.remove(tableDeletions, d)
	return deletionAnswer(d)
}

// keepDeletions replaces the deletions of a restored snapshot, which may have been
// undone since, by those of the present state of the same cluster.
func (p processor) keepDeletions(from Reader, same bool) {
	for _, d := range p.Deletions() {
		p.markTarget(d, "")
		p.remove(tableDeletions, d)
	}
	if !same {
		return
	}
	for _, d := range from.Deletions() {
		p.put(tableDeletions, d)
		p.markTarget(d, d.GetId())
	}
}

// deletedSince reports whether a workspace that this state lacks may have been
// deleted, so that restoring its record would show a workspace without data.
func (r Reader) deletedSince(w *raftlogv1.Workspace) bool {
	last := r.Cluster().GetLastDeletion()
	return last != nil && !w.GetCreated().AsTime().After(last.AsTime())
}

package state

import (
	"crypto/sha256"
	"encoding/hex"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// maxUIDRanges limits the different values of agent_uids.first that the cluster records.
const maxUIDRanges = 64

// UIDPlan is the response to an AssignUID, and what must be recorded before it is sent.
//
// The cluster assigns UIDs downward from the end of a runner's range. Runners choose their own upward from
// its start, and keep at least the lower half for that. So the two do not meet even while a runner is down,
// or is too old to report what it has given out. A UID is never assigned again, because files on volumes outlast agents.
type UIDPlan struct {
	// UID is 0 if the agent is unknown, or the range has no more.
	UID uint32
	// LocalEnd ends the part of the range in which the runner may choose.
	LocalEnd uint32

	local *raftlogv1.LocalUIDs
	added []*raftlogv1.AgentUID
}

// Recorded reports whether the state already has everything that the response relies on.
func (p UIDPlan) Recorded() bool { return p.local == nil && len(p.added) == 0 }

// AssignsUIDs reports whether the cluster has uidVersion.
func (r Reader) AssignsUIDs() bool { return r.ActiveVersion() >= uidVersion }

// PlanUID decides a request, and changes nothing.
func (r Reader) PlanUID(op *raftlogv1.AssignUID) (plan UIDPlan) {
	localEnd := min(max(op.GetLocalEnd(), op.GetFirst()), op.GetEnd())
	known := first[raftlogv1.LocalUIDs](r.txn, tableLocalUIDs, indexID, op.GetFirst())
	if known == nil || known.GetEnd() < localEnd {
		plan.local = &raftlogv1.LocalUIDs{First: op.GetFirst(), End: localEnd}
	}
	localEnd = min(max(localEnd, known.GetEnd()), op.GetEnd())
	plan.LocalEnd = r.lowestUID(op.GetFirst(), localEnd)

	// floor is above the local UIDs of every range that overlaps this one.
	floor := localEnd
	for _, other := range all[raftlogv1.LocalUIDs](r.txn, tableLocalUIDs, indexID) {
		if other.GetFirst() < op.GetEnd() {
			floor = max(floor, other.GetEnd())
		}
	}
	lowest := r.lowestUID(floor, op.GetEnd())
	// A state that was restored from a backup lacks the UIDs that were assigned after it.
	if held := op.GetLowestAssigned(); floor <= held && held < lowest {
		plan.added = append(plan.added, &raftlogv1.AgentUID{Uid: held})
		lowest = held
	}

	if r.Agent(op.GetAgent()) == nil {
		return plan
	}
	owner := uidOwner(op.GetAgent())
	for _, row := range all[raftlogv1.AgentUID](r.txn, tableAgentUIDs, indexOwner, owner) {
		if op.GetFirst() <= row.GetUid() && row.GetUid() < op.GetEnd() {
			plan.UID = max(plan.UID, row.GetUid())
		}
	}
	if plan.UID == 0 && lowest > floor {
		plan.UID = lowest - 1
		plan.added = append(plan.added, &raftlogv1.AgentUID{Uid: plan.UID, Owner: owner})
	}
	return plan
}

// lowestUID returns the lowest assigned UID in [from, end), or end.
func (r Reader) lowestUID(from, end uint32) uint32 {
	for row := range rows[*raftlogv1.AgentUID](r.txn.LowerBound(tableAgentUIDs, indexID, from)) {
		return min(row.GetUid(), end)
	}
	return end
}

// uidOwner is the same for an agent that is created again, because runners also keep a name's UID.
func uidOwner(agent string) string {
	sum := sha256.Sum256([]byte(agent))
	return hex.EncodeToString(sum[:16])
}

func (p processor) assignUID(_ *raftlogv1.Command, op *raftlogv1.AssignUID) *raftlogv1.Answer {
	if op.GetFirst() == 0 || op.GetEnd() <= op.GetFirst() {
		return refuse(problem.InvalidArgument, "first", "the range of UIDs is empty, or has root")
	}
	isNew := first[raftlogv1.LocalUIDs](p.txn, tableLocalUIDs, indexID, op.GetFirst()) == nil
	if isNew && len(all[raftlogv1.LocalUIDs](p.txn, tableLocalUIDs, indexID)) >= maxUIDRanges {
		return refuse(problem.InvalidArgument, "first", "runners have had %d different values of agent_uids.first; use one of those", maxUIDRanges)
	}
	plan := p.PlanUID(op)
	if plan.local != nil {
		p.put(tableLocalUIDs, plan.local)
	}
	for _, row := range plan.added {
		p.put(tableAgentUIDs, row)
	}
	return counted(len(plan.added))
}

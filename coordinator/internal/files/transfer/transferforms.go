package transfer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	maxMappings = 50
)

// checkMappings checks paths by their spelling and gives them cleaned. That no
// symlink leads anywhere is for the runners to see to.
func checkMappings(list []*skerryv1.TransferMapping) ([]*raftlogv1.Mapping, error) {
	switch {
	case len(list) == 0:
		return nil, problem.Invalid("mappings", "name 1 to 50 source and target paths", "must not be empty")
	case len(list) > maxMappings:
		return nil, problem.Limit("mappings", "50 mappings", "map directories, or start several transfers")
	}
	var out []*raftlogv1.Mapping
	total := 0
	for i, m := range list {
		source, err := input.CheckPath(fmt.Sprintf("mappings[%d].source", i), m.GetSource())
		if err != nil {
			return nil, err
		}
		target, err := input.CheckPath(fmt.Sprintf("mappings[%d].target", i), m.GetTarget())
		if err != nil {
			return nil, err
		}
		total += len(source) + len(target)
		out = append(out, &raftlogv1.Mapping{Source: source, Target: target})
	}
	if total > state.MaxMappingBytes {
		return nil, problem.Limit("mappings", fmt.Sprintf("%d bytes of paths in total", state.MaxMappingBytes), "map directories, or start several transfers")
	}
	return out, checkTargets(out)
}

// checkTargets refuses targets that are the same or lie in each other: which of
// them a file belonged to would depend on the order.
func checkTargets(list []*raftlogv1.Mapping) error {
	sorted := slices.Clone(list)
	slices.SortFunc(sorted, func(a, b *raftlogv1.Mapping) int { return cmp.Compare(a.GetTarget()+"/", b.GetTarget()+"/") })
	for i := 1; i < len(sorted); i++ {
		above, below := sorted[i-1].GetTarget(), sorted[i].GetTarget()
		if above == "" || below == above || strings.HasPrefix(below, above+"/") {
			return problem.Invalid("mappings", "give each mapping a target of its own", "target %.200q is the same as, or inside, another target", below)
		}
	}
	return nil
}

func apiMappings(list []*raftlogv1.Mapping) []*skerryv1.TransferMapping {
	out := make([]*skerryv1.TransferMapping, len(list))
	for i, m := range list {
		out[i] = &skerryv1.TransferMapping{Source: m.GetSource(), Target: m.GetTarget()}
	}
	return out
}

func apiTransfer(t *raftlogv1.Transfer) *skerryv1.Transfer {
	out := &skerryv1.Transfer{Id: t.GetId(), Agent: t.GetAgent(), Snapshot: t.GetSnapshot(), Mappings: apiMappings(t.GetMappings()), Conflict: t.GetConflict(),
		Source: &skerryv1.TransferEnd{Workspace: t.GetSource(), Runner: t.GetSourceRunner(), Epoch: t.GetSourceEpoch(), Branch: t.GetSourceBranch()},
		Target: &skerryv1.TransferEnd{Workspace: t.GetTarget(), Runner: t.GetTargetRunner(), Epoch: t.GetTargetEpoch()},
		State:  t.GetState(), Bytes: t.GetBytes(), BytesCompleted: t.GetBytesCompleted(), CancelRequested: t.GetCancelRequested(),
		Created: t.GetCreated(), Started: t.GetStarted(), Ended: t.GetEnded(), Route: t.GetRoute()}
	c := t.GetCounts()
	out.Counts = &skerryv1.TransferCounts{Pending: c.GetPending(), Copying: c.GetCopying(), Completed: c.GetCompleted(), Failed: c.GetFailed(),
		Cancelled: c.GetCancelled(), Unknown: c.GetUnknown()}
	if t.GetReason() != "" {
		out.Problem = &skerryv1.TransferProblem{Reason: t.GetReason(), Message: t.GetMessage()}
	}
	return out
}

func raftCounts(c *skerryv1.TransferCounts) *raftlogv1.Counts {
	return &raftlogv1.Counts{Pending: c.GetPending(), Copying: c.GetCopying(), Completed: c.GetCompleted(), Failed: c.GetFailed(),
		Cancelled: c.GetCancelled(), Unknown: c.GetUnknown()}
}

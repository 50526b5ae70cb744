package outcome

import (
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// OnRank returns " on rank N" if the verdict is that of a gang's failed rank, and "" otherwise.
func OnRank(v *skerryv1.Verdict) string {
	if v == nil || v.Rank == nil {
		return ""
	}
	return fmt.Sprintf(" on rank %d", *v.Rank)
}

// Gang describes an execution's part in a gang of several nodes. It is "" for any other execution.
func Gang(e *skerryv1.Execution) string {
	if r := e.GetRankOf(); r != nil {
		return fmt.Sprintf("rank %d of %s", r.Rank, r.Gang)
	}
	if n := max(int(e.GetCommand().GetNodes()), len(e.GetRanks())); n > 1 {
		return fmt.Sprintf("%d nodes", n)
	}
	return ""
}

// Holder names the execution that has a lease, with its rank if it is a gang.
func Holder(l *skerryv1.DeviceLease) string {
	if l == nil || l.Rank == nil {
		return l.GetExecutionId()
	}
	return fmt.Sprintf("%s rank %d", l.ExecutionId, *l.Rank)
}

// RankChanges counts what a rank changed in its copy of the workspace. It is "" if there is nothing to fetch.
func RankChanges(r *skerryv1.Rank) string {
	c := r.GetChanges()
	if r.GetBranch() == "" || c.GetCreatedCount()+c.GetModifiedCount()+c.GetDeletedCount() == 0 {
		return ""
	}
	return fmt.Sprintf("%d created, %d modified, %d deleted", c.CreatedCount, c.ModifiedCount, c.DeletedCount)
}

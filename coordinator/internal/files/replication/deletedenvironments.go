package replication

import (
	"slices"
	"time"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	// recentDeletions covers the copies that visits have left, which are erased soon.
	recentDeletions = 64
	// clockSkew is how far a runner's clock may be ahead of the leader's.
	clockSkew = time.Hour
)

// deletedEnvironments returns the recorded environments that have not moved with a workspace, and whose ids stay recorded.
// An id without a record leads to the runner that made it, which may have an old copy. So all that an ordinary branch
// may have stay, and so do the newest of the others.
func deletedEnvironments(ws *raftlogv1.Workspace, branches []*raftlogv1.Branch, moved []string) (kept []string) {
	var lastBranch time.Time
	for _, b := range branches {
		// A visit's move marks its source as a copy only at its end.
		becomesCopy := b.GetId() == ws.GetHandover() && ws.GetRestore().GetVisit()
		isCopy := b.GetCopy() || becomesCopy
		if created := b.GetCreated().AsTime(); !isCopy && created.After(lastBranch) {
			lastBranch = created
		}
	}
	for _, text := range slices.Backward(slices.Sorted(slices.Values(ws.GetEnvironmentIds()))) {
		id, err := ids.Parse(ids.Environment, text)
		if err != nil || slices.Contains(moved, text) {
			continue
		}
		if len(kept) < recentDeletions || id.Time().Before(lastBranch.Add(clockSkew)) {
			kept = append(kept, text)
		}
	}
	return kept
}

package links

import (
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// OwnDrainReason explains a drain that no admin has started.
const OwnDrainReason = "its pod is ending"

// Exiting reports whether a runner drains itself. The link may be nil.
func Exiting(l *Link) bool { return l != nil && l.Inventory().OwnDrain != nil }

// Schedule is the runner's recorded schedule, or "draining" while it drains itself. The link may be nil.
func Schedule(r *raftlogv1.Runner, l *Link) string {
	if Exiting(l) && r.GetSchedule() != skerryv1.RunnerDrained {
		return skerryv1.RunnerDraining
	}
	return r.GetSchedule()
}

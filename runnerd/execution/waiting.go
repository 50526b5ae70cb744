package execution

import (
	"skerry.internal/internal/telemetry/waitreason"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
)

// waitReasons returns a reason for each queued execution. A gang counts once, on the runner of its rank 0.
func waitReasons(e *Engine) (reasons []waitreason.Reason) {
	for _, x := range e.live.All() {
		if x.State() != skerryv1.StateQueued {
			continue
		}
		r := x.Snapshot()
		x.Plan.Group.Describe(r)
		if r.State == skerryv1.StateQueued && r.RankOf == nil {
			reasons = append(reasons, waitReason(e, x, r))
		}
	}
	return reasons
}

func waitReason(e *Engine, x *live.Execution, r *skerryv1.Execution) waitreason.Reason {
	if blocker, _ := x.Ticket.Blocker(); blocker != "" {
		return waitreason.Workspace
	}
	if len(r.Ranks) > 0 {
		return waitreason.Gang
	}
	if what := e.launcher.WaitingFor(x.ID); what != "" {
		return live.LaunchWait(what)
	}
	return e.slots.WaitReason(x)
}

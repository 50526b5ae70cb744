package pools

import (
	"cmp"
	"slices"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// joinRefusal explains why a command that its home could run cannot join an execution that is on a visit. It is nil for any other command.
func (f *finder) joinRefusal(caller auth.Identity, ws *raftlogv1.Workspace, h *skerryv1.Held) error {
	work := f.workOf(caller, ws, h)
	if h.GetRunnerReason() != routing.JoinReason || !joinsElsewhere(h, work) {
		return nil
	}
	visited := f.describe(ws, h.GetRunner())
	if visited.Scheduling == nil || !fit.Command.Fits(work.Home, work) {
		return nil
	}
	const remedy = "omit it, or omit join to wait for the end of the visit"
	for _, name := range h.GetVolumes() {
		if !slices.Contains(visited.Volumes, name) {
			return problem.Invalid("options.volumes", remedy, "volume %.64q is on runner %q, but the joined execution is visiting runner %q", name, work.Home.Name, visited.Name)
		}
	}
	switch why := cmp.Or(fit.Command.Reject(visited, work), likeness(h, work).Reject(visited, work)); why.Reason {
	case "":
		return nil
	case fit.Volume:
		return problem.Invalid("options.volumes", remedy, "the volume is on runner %q, but the joined execution is visiting runner %q: %s", work.Home.Name, visited.Name, why.Message)
	default:
		return problem.Invalid("options.join", "omit it to wait for the end of the visit",
			"runner %q could run the command, but the joined execution is visiting runner %q: %s", work.Home.Name, visited.Name, why.Message)
	}
}

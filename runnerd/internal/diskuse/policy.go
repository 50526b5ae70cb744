package diskuse

import (
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/internal/units"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/upkeep"
	"skerry.internal/runnerd/workspace"
)

// share is an agent's use in the unit of one limit.
type share struct{ used, replaced int64 }

// share returns zero for a nil Use.
func (u *Use) share(l upkeep.Limit) share {
	switch {
	case u == nil:
		return share{}
	case l.Store && l.Counts:
		return share{u.stored.Objects, u.replaced.Objects}
	case l.Store:
		return share{u.stored.Bytes, u.replaced.Bytes}
	case l.Counts:
		return share{used: u.inodes}
	}
	return share{int64(u.TotalBytes), u.replaced.Bytes}
}

// margin is how far before the limit an agent is refused. It grows with the agent's
// use, so the largest agents stop first. Small ones have none.
func (s share) margin(l upkeep.Limit) int64 {
	if m := max(s.used/20, min(s.used/2, l.Low), s.replaced); m >= l.Low/8 {
		return m
	}
	return 0
}

// left returns what remains of a limit for an agent. If a much larger agent has taken
// the disk's reserve, the others may use three quarters of it.
func left(l upkeep.Limit, own share, largest int64) int64 {
	if !l.Store && largest >= max(-l.Left, l.Low) && largest > 2*own.used {
		return l.Left + l.Reserve/4*3
	}
	return l.Left
}

// refusal returns why an agent gets no new work, or nil.
func refusal(limits []upkeep.Limit, all map[string]*Use, agent string) (refused *problem.Error) {
	for _, l := range limits {
		own, largest := all[agent].share(l), int64(0)
		for _, u := range all {
			largest = max(largest, u.share(l).used)
		}
		switch margin, left := own.margin(l), left(l, own, largest); {
		case left >= margin:
		case margin > 0 && left+own.used > 0:
			return tooLarge(l, all[agent])
		case refused == nil:
			refused = l.Refusal()
		}
	}
	return refused
}

// tooLarge refuses an agent that can end the shortage itself, and says how.
func tooLarge(l upkeep.Limit, u *Use) *problem.Error {
	const prune, files = "skerry workspace prune --keep 1", "delete files (a plain rm command still runs), then drop old snapshots: "
	what, size, remedy := "files and their latest snapshot", u.FileBytes+u.SnapshotBytes, files+prune
	for _, part := range []struct {
		what   string
		size   uint64
		stored bool
		remedy string
	}{
		{"old snapshots", 2 * u.HistoryBytes, true, "drop old snapshots: " + prune}, // preferred to deleting files
		{"environments", u.EnvironmentBytes, true, "delete environments that you no longer need: skerry env delete"},
		{"logs", u.LogBytes, false, "remove the logs of finished commands: skerry workspace prune --logs"},
		{"tool workers' files", u.WorkerBytes, false, "remove the workers' files: skerry workspace prune --worker-files"},
		{"branches", u.BranchBytes, true, "ask an admin to delete your branches on this runner"},
	} {
		if part.size >= size && (part.stored || !l.Store) && (l.Store || !l.Counts) {
			what, size, remedy = part.what, part.size, part.remedy
		}
	}
	used := units.FormatSize(uint64(u.share(l).used))
	if l.Counts {
		used = fmt.Sprint(u.share(l).used, " ", l.Unit)
	}
	e := problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, remedy+"; for the sizes, see: skerry workspace storage",
		"the runner is near its limit of %s, and agent %s uses %s, much of it for %s", l.Text, u.Agent, used, what).Because(workspace.ErrCrowding)
	e.Limit = l.Text
	return e
}

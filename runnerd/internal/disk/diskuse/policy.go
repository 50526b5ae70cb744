package diskuse

import (
	"fmt"

	"connectrpc.com/connect"

	"skerry.internal/internal/format/units"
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
		return share{used: u.inodes + u.instanceInodes + u.imageInodes}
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

const (
	prune          = "drop old snapshots: skerry workspace prune --keep 1"
	deleteAndPrune = "delete files (a plain rm command still runs), then " + prune
)

// part is one kind of an agent's use, with its amounts and the way to free it.
type part struct {
	what, remedy string
	bytes        uint64
	inodes       int64
	// stored says that it is at least partly in the store.
	stored bool
}

// largestPart returns the kind of use that counts most towards a limit.
func (u *Use) largestPart(l upkeep.Limit) part {
	largest := part{"files and their latest snapshot", deleteAndPrune, u.FileBytes + u.SnapshotBytes, u.inodes, true}
	for _, p := range []part{
		{"old snapshots", prune, 2 * u.HistoryBytes, 0, true}, // preferred to deleting files
		{"environments", "delete environments that you no longer need: skerry env delete", u.EnvironmentBytes, 0, true},
		{"logs", "remove the logs of finished commands: skerry workspace prune --logs", u.LogBytes, 0, false},
		{"tool workers' files", "remove the workers' files: skerry workspace prune --worker-files", u.WorkerBytes, 0, false},
		{"branches", "ask an admin to delete your branches on this runner", u.BranchBytes, 0, true},
		{"instances", "delete files in them (a plain rm command still runs), or find the largest with skerry instance list, and delete them: skerry instance delete", u.InstanceBytes, u.instanceInodes, false},
		{"images", "delete images (skerry image delete) and the instances that use them, then those of forks and builds: skerry image prune", u.ImageBytes, u.imageInodes, true},
	} {
		larger := p.bytes > 0 && p.bytes >= largest.bytes && (p.stored || !l.Store)
		if l.Counts && !l.Store {
			larger = p.inodes > largest.inodes
		}
		if larger {
			largest = p
		}
	}
	return largest
}

// tooLarge refuses an agent that can end the shortage itself, and says how.
func tooLarge(l upkeep.Limit, u *Use) *problem.Error {
	largest := u.largestPart(l)
	used := units.FormatSize(uint64(u.share(l).used))
	if l.Counts {
		used = fmt.Sprint(u.share(l).used, " ", l.Unit)
	}
	e := problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, largest.remedy+"; for the sizes, see: skerry workspace storage",
		"the runner is near its limit of %s, and agent %s uses %s, much of it for %s", l.Text, u.Agent, used, largest.what).Because(workspace.ErrCrowding)
	e.Limit = l.Text
	return e
}

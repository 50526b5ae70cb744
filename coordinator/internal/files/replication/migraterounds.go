package replication

import (
	"maps"
	"time"

	"skerry.internal/coordinator/internal/fleet/links"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// maxRounds lets a drain end in a cluster whose runners come and go all the time.
const maxRounds = 16

// round is a part of a drain in which the same runners are connected. A move that
// failed in an earlier round gets another attempt, because a restart may have caused the failure.
type round struct {
	number int
	// last is set if a failure in this round is final.
	last bool
}

// rounds follows the runners' connections during a drain.
type rounds struct {
	connected map[string]*links.Link
	number    int
}

// current returns the round. past says that the drain's deadline has passed.
func (rs *rounds) current(runners []*raftlogv1.Runner, directory links.Directory, drain *raftlogv1.Drain, now time.Time, past bool) round {
	connected, restarting := map[string]*links.Link{}, false
	for _, r := range runners {
		if l := directory.Get(r.GetName()); l != nil {
			connected[r.GetName()] = l
		} else if links.MayBeRestarting(r, drain, now) {
			restarting = true
		}
	}
	if rs.number == maxRounds {
		return round{number: maxRounds, last: past}
	}
	if past && !maps.Equal(connected, rs.connected) {
		rs.number++
	}
	rs.connected = connected
	return round{number: rs.number, last: past && !restarting}
}

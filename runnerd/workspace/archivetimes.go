package workspace

import (
	"slices"
	"time"
)

// timeStep separates the times of uploaded files. Programs that hold a time in a float64 still see it.
const timeStep = time.Microsecond

// renewTimes makes the entries newer than all that the workspace has, and keeps their order in time, for
// programs such as make. It returns when none of them is in the future, so later writes are newer still.
func renewTimes(items []Placement) {
	times := make([]time.Time, len(items))
	for i := range items {
		times[i] = items[i].Entry.MTime
	}
	slices.SortFunc(times, time.Time.Compare)
	times = slices.CompactFunc(times, time.Time.Equal)
	now := time.Now()
	for i := range items {
		rank, _ := slices.BinarySearchFunc(times, items[i].Entry.MTime, time.Time.Compare)
		items[i].Entry.MTime = now.Add(time.Duration(rank) * timeStep)
	}
	time.Sleep(time.Until(now.Add(time.Duration(len(times)) * timeStep)))
}

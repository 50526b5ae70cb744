package state

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// RunnerWatcher is called while a command of time at replaces a runner's record. old is nil for
// a new runner, and now for a removed one. It must not block or modify the records.
type RunnerWatcher func(at *timestamppb.Timestamp, old, now *raftlogv1.Runner)

// WatchRunners sets the watcher. Call it before the first Apply.
func (s *State) WatchRunners(watch RunnerWatcher) { s.watchRunners = &watch }

// reportRunner calls the watcher if record is a runner that is about to be stored or removed.
func (p processor) reportRunner(record any, removed bool) {
	now, ok := record.(*raftlogv1.Runner)
	if !ok || p.watchRunners == nil {
		return
	}
	old := p.Runner(now.GetName())
	if removed {
		now = nil
	}
	(*p.watchRunners)(p.time, old, now)
}

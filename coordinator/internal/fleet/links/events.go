package links

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const maxEvents = 20

// Events keeps each runner's latest events in memory. Every coordinator derives them from the
// Raft log, so they survive a change of leader, and a restart back to the last Raft snapshot.
// Only the leader knows those of a link.
type Events struct {
	mu       sync.Mutex
	byRunner map[string][]*skerryv1.RunnerEvent
}

// Of returns a runner's events, newest first.
func (e *Events) Of(runner string) []*skerryv1.RunnerEvent {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.byRunner[runner])
}

// Add records an event of a link. It ignores a runner that was removed.
func (e *Events) Add(view state.Reader, runner, kind, message string) {
	if view.Runner(runner) != nil {
		e.add(runner, timestamppb.New(time.Now()), kind, message)
	}
}

func (e *Events) add(runner string, at *timestamppb.Timestamp, kind, message string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.byRunner == nil {
		e.byRunner = map[string][]*skerryv1.RunnerEvent{}
	}
	older := e.byRunner[runner]
	event := &skerryv1.RunnerEvent{Time: at, Kind: kind, Message: input.Clip(message, input.MaxLabelText)}
	e.byRunner[runner] = append([]*skerryv1.RunnerEvent{event}, older[:min(len(older), maxEvents-1)]...)
}

// Changed records a change of a runner's replicated record. It is a state.RunnerWatcher.
func (e *Events) Changed(at *timestamppb.Timestamp, old, now *raftlogv1.Runner) {
	name := now.GetName()
	switch {
	case now == nil:
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.byRunner, old.GetName())
	case old == nil:
		e.add(name, at, "joined", "")
	case old.GetState() != now.GetState():
		e.add(name, at, now.GetState(), "")
	case old.GetVersion() != now.GetVersion() && old.GetVersion() != "":
		e.add(name, at, "version_changed", old.GetVersion()+" to "+now.GetVersion())
	case old.GetSchedule() == now.GetSchedule():
	case now.GetSchedule() == skerryv1.RunnerDrained:
		e.add(name, at, now.GetSchedule(), now.GetDrain().GetDetail())
	default:
		e.add(name, at, cmp.Or(now.GetSchedule(), "uncordoned"), now.GetScheduleReason())
	}
}

// LaunchProblem records a change in whether a runner can start commands.
func (e *Events) LaunchProblem(view state.Reader, runner, old, now string) {
	switch {
	case old == now:
	case now == "":
		e.Add(view, runner, "launch_recovered", "")
	default:
		e.Add(view, runner, "launch_failing", now)
	}
}

package inbox

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/monitor/spoiled"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// endSettle is how long an end waits for the answer of a call that waited for
	// it: an agent is not told what it has seen.
	endSettle = time.Second
	// endsRetry is the pause before a broken stream of ends is asked for again.
	endsRetry = time.Second
	// Messages of ends that may wait, and ends that one command may carry.
	endsQueue = 64
	maxEnds   = 1024
)

// Completions adds finished executions to inboxes.
type Completions struct {
	Store   statestore.Store
	Links   links.Directory
	Seen    *Seen
	Spoiled *spoiled.Counter
	Logger  *slog.Logger
	// StepEnded, if set, gets the runner's own executions that were part of other work.
	StepEnded func(runner, agent, id string)
}

// FollowEnds takes over the ends that the runner tells until ctx ends. It goes
// on where the state says, so that none is lost and none is taken twice.
func (s *Completions) FollowEnds(ctx context.Context, l *links.Link) {
	for ctx.Err() == nil {
		err := s.streamEnds(ctx, l)
		if connect.CodeOf(err) == connect.CodeUnimplemented {
			s.Logger.InfoContext(ctx, "runner tells no ends: it is of an older version", "runner", l.Name)
			return
		}
		if ctx.Err() == nil {
			s.Logger.DebugContext(ctx, "stream of ends broke", "runner", l.Name, "error", err)
		}
		pause.For(ctx, endsRetry)
	}
}

// toldEnds is one message and when it came.
type toldEnds struct {
	at  time.Time
	msg *skerryv1.WatchEndsResponse
}

func (s *Completions) streamEnds(ctx context.Context, l *links.Link) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	known := s.Store.Read().Runner(l.Name)
	stream, err := l.Control.WatchEnds(ctx, connect.NewRequest(&skerryv1.WatchEndsRequest{Log: known.GetEndLog(), After: known.GetEndSeq()}))
	if err != nil {
		return err
	}
	defer func() { _ = stream.Close() }()
	told := make(chan toldEnds, endsQueue)
	var committer sync.WaitGroup
	committer.Go(func() { s.commitEnds(ctx, cancel, l, told) })
	defer committer.Wait()
	defer cancel()
	for stream.Receive() {
		select {
		case told <- toldEnds{time.Now(), stream.Msg()}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return stream.Err()
}

// commitEnds lets ends settle and commits those that came about together. When
// it cannot be known whether a command was applied, it is repeated as it is.
func (s *Completions) commitEnds(ctx context.Context, stop func(), l *links.Link, told <-chan toldEnds) {
	defer stop()
	for {
		var first toldEnds
		select {
		case first = <-told:
		case <-ctx.Done():
			return
		}
		if len(first.msg.GetEnds()) > 0 && !pause.For(ctx, time.Until(first.at.Add(endSettle))) {
			return
		}
		batch := gatherEnds(first, told)
		if len(batch) > 1 && !pause.For(ctx, time.Until(batch[len(batch)-1].at.Add(endSettle))) {
			return
		}
		op := &raftlogv1.RecordEnds{Runner: l.Name, Log: input.Clip(first.msg.GetLog(), 64)}
		for _, next := range batch {
			s.addEnds(ctx, op, l, next.msg)
		}
		if len(op.GetEnds()) == 0 {
			continue
		}
		cmd := &raftlogv1.Command{Op: &raftlogv1.Command_RecordEnds{RecordEnds: op}}
		for {
			_, err := s.Store.Apply(ctx, cmd)
			if err == nil {
				break
			}
			s.Logger.WarnContext(ctx, "commit ends", "runner", l.Name, "ends", len(op.GetEnds()), "error", err)
			if !pause.For(ctx, endsRetry) {
				return
			}
		}
		s.countFaults(l, batch)
		s.markStandIns(op, l)
		s.passSteps(l, batch)
	}
}

func (s *Completions) passSteps(l *links.Link, batch []toldEnds) {
	if s.StepEnded == nil {
		return
	}
	for _, told := range batch {
		for _, end := range told.msg.GetEnds() {
			if id, err := ids.Parse(ids.Execution, end.GetExecutionId()); err == nil && id.Runner() == l.Number && end.GetStep() {
				s.StepEnded(l.Name, end.GetAgent(), end.GetExecutionId())
			}
		}
	}
}

// reports says whether a runner's report of an execution's end counts. That is the task of the runner whose
// number the id carries. A visited runner stands in for a home that was removed, is not connected, or has lost the record.
func (s *Completions) reports(ctx context.Context, l *links.Link, id ids.ID) bool {
	if id.Runner() == l.Number {
		return true
	}
	view := s.Store.Read()
	if view.PoolRunner(l.Name) {
		return false
	}
	home := view.RunnerByNumber(id.Runner())
	if home == nil {
		return view.RunnerRemoved(id.Runner())
	}
	if view.PoolRunner(home.GetName()) {
		return false
	}
	toHome := s.Links.Open(home.GetName())
	return toHome == nil || toHome.LacksExecution(ctx, id.String())
}

// markStandIns keeps a home that returns from delivering the ends again that a visited runner has reported.
func (s *Completions) markStandIns(op *raftlogv1.RecordEnds, l *links.Link) {
	for _, end := range op.GetEnds() {
		if id, err := ids.Parse(ids.Execution, end.GetExecutionId()); err == nil && id.Runner() != l.Number {
			s.Seen.Add(end.GetExecutionId())
		}
	}
}

// countFaults counts each command once: a gang has its ranks' fault, and a pilot also reports
// the held executions that their storage runner reports.
func (s *Completions) countFaults(l *links.Link, batch []toldEnds) {
	for _, told := range batch {
		for _, end := range told.msg.GetEnds() {
			if end.GetFault() == "" || end.GetStep() {
				continue
			}
			if id, err := ids.Parse(ids.Execution, end.GetExecutionId()); err == nil && id.Runner() == l.Number {
				s.Spoiled.Command(end.GetAgent(), end.GetFault(), placeOf(s.Store.Read(), l.Name))
			}
		}
	}
}

// placeOf returns a runner's name for a label. Pilots come and go, so they have their pool's.
func placeOf(view state.Reader, runner string) string {
	if view.Runner(runner).GetStorageOnly() {
		return spoiled.Pools
	}
	if pilot := view.Pilot(runner); pilot != nil {
		return pilot.GetPool()
	}
	if view.Runner(runner) == nil { // a pilot that has just gone
		return spoiled.Pools
	}
	return runner
}

// gatherEnds returns first and the messages that are already waiting.
func gatherEnds(first toldEnds, told <-chan toldEnds) []toldEnds {
	batch := []toldEnds{first}
	for n := len(first.msg.GetEnds()); n < maxEnds && len(told) > 0; {
		next := <-told
		batch, n = append(batch, next), n+len(next.msg.GetEnds())
	}
	return batch
}

// addEnds keeps the ends that this runner may report.
// That the agent works there is for the state to check.
func (s *Completions) addEnds(ctx context.Context, op *raftlogv1.RecordEnds, l *links.Link, msg *skerryv1.WatchEndsResponse) {
	changes := s.Store.Read().ActiveVersion() >= state.EnvironmentEndVersion
	guests := s.Store.Read().ActiveVersion() >= state.InstanceVersion
	for _, end := range msg.GetEnds() {
		out := &raftlogv1.End{Seq: end.GetSeq()}
		if id, err := ids.Parse(ids.Execution, end.GetExecutionId()); err == nil && s.reports(ctx, l, id) && input.NamePattern.MatchString(end.GetAgent()) {
			out.ExecutionId, out.Agent, out.State = end.GetExecutionId(), end.GetAgent(), input.Clip(end.GetState(), 32)
			out.Text, out.Seen = endText(end), s.Seen.Has(end.GetExecutionId()) || changes && end.GetStep()
			out.Guest = guests && l.Census.HasGuest(end.GetAgent())
		}
		if id, err := ids.Parse(ids.Revision, end.GetRevisionId()); changes && err == nil && id.Runner() == l.Number && input.NamePattern.MatchString(end.GetAgent()) {
			out.ExecutionId, out.Agent, out.State = end.GetRevisionId(), end.GetAgent(), input.Clip(end.GetState(), 32)
			out.Text, out.Environment = input.Clip(end.GetOutcome(), 512), true
		}
		op.Ends = append(op.Ends, out)
		op.Through = max(op.GetThrough(), end.GetSeq())
	}
}

// endText is what an inbox says of an end.
func endText(end *skerryv1.ExecutionEnd) string {
	how := end.GetVerdict()
	if end.ExitCode != nil {
		how = fmt.Sprintf("exit code %d", end.GetExitCode())
	}
	if end.Rank != nil {
		how += fmt.Sprintf(" on rank %d", end.GetRank())
	}
	if fault := end.GetFault(); fault != "" && (end.ExitCode != nil || end.GetDeviceNotice() != "") {
		how += "; hit by the cluster: " + input.Clip(fault, 32)
	}
	if notice := end.GetDeviceNotice(); notice != "" {
		how += "; " + input.Clip(notice, 256)
	}
	return input.Clip(fmt.Sprintf("execution %s (%s): %s", end.GetState(), how, end.GetCommand()), 512)
}

// Seen remembers executions whose end an agent was answered. It forgets old
// ones, and all when another coordinator leads: then an agent may be told of an
// end that it saw just before.
type Seen struct {
	mu       sync.Mutex
	new, old map[string]bool
}

const seenEach = 16 << 10

// Add marks an execution's completion as seen.
func (s *Seen) Add(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.new == nil || len(s.new) >= seenEach {
		s.new, s.old = make(map[string]bool), s.new
	}
	s.new[id] = true
}

// Has reports whether an execution's completion is marked as seen.
func (s *Seen) Has(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.new[id] || s.old[id]
}

// Saw notes that a call answers the end of an execution to the agent that owns it.
func (s *Seen) Saw(ctx context.Context, e *skerryv1.Execution) {
	if e.GetAgent() != auth.Caller(ctx).Subject || !skerryv1.Terminal(e.GetState()) {
		return
	}
	if note, ok := ctx.Value(deferSeenKey{}).(func(string)); ok {
		note(e.GetId())
		return
	}
	s.Add(e.GetId())
}

type deferSeenKey struct{}

// DeferSeen makes Saw call note instead, for a response that may never be delivered.
func DeferSeen(ctx context.Context, note func(execution string)) context.Context {
	return context.WithValue(ctx, deferSeenKey{}, note)
}

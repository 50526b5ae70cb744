package pools

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// copyGrace is how long a runner's chips wait for a workspace's copy. After that, whatever is ready first gets them.
	copyGrace = 2 * time.Second
	// linger is how long an idle workspace stays on a visit, so that an agent's next command needs no move.
	linger = 5 * time.Second
	// avoidFor is how long a runner gets no visit of a workspace after a copy or a move has failed, unless one of the two reconnects.
	avoidFor = 30 * time.Second
)

// stay is what the leader knows of a workspace that has held commands, or is on a visit. mu guards it.
type stay struct {
	epoch uint64
	// use is what runs in it, or nil if that is unknown. stopAsking discards the question in flight.
	use        *skerryv1.AwaitAgentIdleResponse
	stopAsking context.CancelFunc
	idleSince  time.Time
	// execution is the oldest held one that runs in it, or "".
	execution string
	// inUse says that calls or transfers have prevented a move since the last start of a command.
	inUse bool
	// copying is the runner to which its files are being copied, since copyBegan. copied has when each copy ended.
	copying   string
	copyBegan time.Time
	copied    map[string]time.Time
	// failures has the last failure of a copy or a move, by runner.
	failures map[string]failure
	// reportedEpoch is that of the last visit whose agent was notified that the home has no room.
	reportedEpoch uint64
	// precedence is that of its first overdue command, or nil.
	precedence *precedence
	// recalls counts the calls that need it at home.
	recalls int
}

type failure struct {
	err error
	at  time.Time
	// from and to are the runners' links during the attempt. It says nothing of later ones.
	from, to *links.Link
}

// attempt returns the failure that a copy or a move would have if it began now.
func (v *visitor) attempt(ws *raftlogv1.Workspace, to string) failure {
	return failure{from: v.links.Get(ws.GetRunner()), to: v.links.Get(to)}
}

func (f failure) endedWith(err error) failure {
	f.err = err
	f.at = time.Now()
	return f
}

// hasReconnected reports whether a runner has a link other than the one of an attempt.
func (v *visitor) hasReconnected(runner string, was *links.Link) bool {
	now := v.links.Get(runner)
	return now != nil && now != was
}

// stayOf needs mu.
func (v *visitor) stayOf(ws *raftlogv1.Workspace) *stay {
	s := v.stays[ws.GetId()]
	if s == nil {
		s = &stay{copied: map[string]time.Time{}, failures: map[string]failure{}}
		v.stays[ws.GetId()] = s
	}
	if s.epoch != ws.GetEpoch() {
		s.epoch = ws.GetEpoch()
		s.setUse(nil)
		clear(s.copied)
	}
	maps.DeleteFunc(s.failures, func(to string, f failure) bool {
		hasNewSource := f.from != nil && v.hasReconnected(f.from.Name, f.from)
		return hasNewSource || v.hasReconnected(to, f.to)
	})
	return s
}

func (s *stay) setUse(use *skerryv1.AwaitAgentIdleResponse) {
	if s.stopAsking != nil {
		s.stopAsking()
	}
	s.use, s.stopAsking, s.idleSince = use, nil, time.Now()
}

// failure returns why a runner is avoided, or nil.
func (s *stay) failure(runner string) error {
	if f := s.failures[runner]; time.Since(f.at) < avoidFor {
		return f.err
	}
	return nil
}

// failedVisit ends the description of a wait with the first of these runners that is avoided, if any.
func (s *stay) failedVisit(runners []string) string {
	for _, name := range runners {
		if err := s.failure(name); err != nil {
			return "; it cannot visit " + name + ": " + describeError(err)
		}
	}
	return ""
}

// hasCopy reports whether the files have been copied ahead to a runner, or are on their way. s may be nil.
func (s *stay) hasCopy(runner string) bool {
	return s != nil && (s.copying == runner || !s.copied[runner].IsZero())
}

// ready reports whether a runner has just received the workspace's files.
func (s *stay) ready(runner string) bool { return time.Since(s.copied[runner]) < copyGrace }

// mayAwait reports whether a runner's chips may be promised to the workspace, which is not there.
func (s *stay) mayAwait(runner string) bool {
	if s.copying == runner {
		return time.Since(s.copyBegan) < copyGrace
	}
	return s.failure(runner) == nil
}

// askUse returns what runs in a workspace. Given the last answer, it waits for a change.
func askUse(ctx context.Context, l *links.Link, ws *raftlogv1.Workspace, known *skerryv1.AwaitAgentIdleResponse) (*skerryv1.AwaitAgentIdleResponse, error) {
	req := &skerryv1.AwaitAgentIdleRequest{Agent: ws.GetAgent(), Workspace: ws.GetId()}
	if known != nil {
		req.WaitMs, req.KnownHolder = input.MaxWaitMS, new(known.GetHolder())
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(req.GetWaitMs())*time.Millisecond+links.AskTimeout)
	defer cancel()
	res, err := l.Reclaim.AwaitAgentIdle(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// watchUse keeps a stay's use current until the workspace is idle. It needs mu.
func (v *visitor) watchUse(ctx context.Context, ws *raftlogv1.Workspace, s *stay) {
	l, known := v.links.Get(ws.GetRunner()), s.use
	if l == nil || known.GetIdle() || v.jobs.active("use "+ws.GetId()) {
		return
	}
	asking, stop := context.WithCancel(ctx)
	s.stopAsking = stop
	started := v.jobs.start(ctx, "use "+ws.GetId(), func() error {
		defer stop()
		use, err := askUse(asking, l, ws, known)
		v.queue.mu.Lock()
		defer v.queue.mu.Unlock()
		if asking.Err() != nil {
			return nil
		}
		s.setUse(use)
		return err
	})
	if started == nil {
		stop()
	}
}

// copyAhead copies a workspace's files to a runner, unless another copy is in flight. It needs mu.
func (v *visitor) copyAhead(ctx context.Context, ws *raftlogv1.Workspace, s *stay, to string) {
	if s.copying != "" {
		return
	}
	started := v.jobs.start(ctx, "copy "+ws.GetId(), func() error {
		attempt := v.attempt(ws, to)
		err := v.workspaces.CopyAhead(ctx, ws, to)
		v.queue.mu.Lock()
		defer v.queue.mu.Unlock()
		s.copying = ""
		switch {
		case v.store.Read().Workspace(ws.GetId()).GetEpoch() != ws.GetEpoch(): // it has moved meanwhile
		case err == nil:
			s.copied[to] = time.Now()
		default:
			s.failures[to] = attempt.endedWith(err)
		}
		return nil
	})
	if started != nil {
		s.copying, s.copyBegan = to, time.Now()
	}
}

// move brings a workspace to a runner. It runs as the workspace's job.
func (v *visitor) move(ctx context.Context, ws *raftlogv1.Workspace, s *stay, to string) error {
	attempt := v.attempt(ws, to)
	err := v.workspaces.Visit(ctx, ws, to)
	v.queue.mu.Lock()
	defer v.queue.mu.Unlock()
	s.setUse(nil)
	s.inUse = problem.Of(err).GetReason() == problem.WorkspaceBusy
	if err == nil {
		delete(s.failures, to)
	} else if !s.inUse {
		s.failures[to] = attempt.endedWith(err)
	}
	return err
}

// anchor says why a workspace cannot leave its runner now, or returns "".
func (v *visitor) anchor(ws *raftlogv1.Workspace, s *stay) string {
	if !s.use.GetIdle() && !v.mounted(ws) {
		return s.describeUse()
	}
	return v.fixedAnchor(ws)
}

// fixedAnchor is anchor without the reasons that end with the workspace's commands.
func (v *visitor) fixedAnchor(ws *raftlogv1.Workspace) string {
	switch head := ws.GetHead(); {
	case v.mounted(ws):
		return "a running instance mounts its workspace"
	case head.GetDetail() != "":
		return "its workspace has files that are not in its snapshot: " + head.GetDetail()
	}
	return ""
}

func (v *visitor) mounted(ws *raftlogv1.Workspace) bool {
	mounts := func(a *skerryv1.AgentInstances) bool { return slices.Contains(a.GetWorkspaces(), ws.GetId()) }
	return slices.ContainsFunc(v.links.Census(ws.GetRunner()).Report().GetAgents(), mounts)
}

// describeUse names an execution of a workspace that is not idle. A home reports none that is concurrent.
func (s *stay) describeUse() string {
	const busy = "other work is running in its workspace"
	if id := cmp.Or(s.use.GetHolder(), s.execution); id != "" {
		return busy + " (execution " + id + ")"
	}
	return busy
}

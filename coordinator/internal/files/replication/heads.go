package replication

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// Heads that one command may carry.
	maxHeads   = 512
	headsRetry = time.Second
	// MaxHeadsCommands limits head updates in flight across all runners, so that
	// they cannot starve other changes. Meanwhile newer heads replace older ones.
	MaxHeadsCommands = 2048
)

// Heads records the commits that runners report.
type Heads struct {
	// Gangs is called with that part of each inventory. It may be nil.
	Gangs func(*skerryv1.GangReport)
	// Reported is called with each inventory, and Disconnected after the last. Both may be nil.
	Reported, Disconnected func(*links.Link)
	// Freed is told when a runner may have capacity for instances again.
	Freed func(runner string, places int)

	Store      statestore.Store
	Leadership leadership
	Events     *links.Events
	Logger     *slog.Logger
	Slots      chan struct{} // one for each command in flight
}

// FollowHeads consumes the runner's stream of workspace states and commits what
// changed. It returns when the stream ends, with the reason.
func (h *Heads) FollowHeads(ctx context.Context, l *links.Link) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := l.Control.WatchWorkspaces(ctx, connect.NewRequest(&skerryv1.WatchWorkspacesRequest{}))
	if err != nil {
		return fmt.Errorf("watch workspaces: %w", err)
	}
	defer func() { _ = stream.Close() }()
	feed := &headsFeed{c: h, runner: l.Name, pending: make(map[string]*raftlogv1.Head), wake: make(chan struct{}, 1)}
	var done sync.WaitGroup
	done.Go(func() { feed.run(ctx) })
	defer feed.flush(ctx)
	defer done.Wait()
	defer cancel()
	if h.Disconnected != nil {
		defer h.Disconnected(l)
	}
	var instances *skerryv1.InstanceReport
	for stream.Receive() {
		msg := stream.Msg()
		l.Running.Store(msg.GetRunning())
		l.Queued.Store(msg.GetQueued())
		if msg.GetInventory() || len(msg.GetDevices())+len(msg.GetEnvironments()) > 0 {
			old := l.Inventory().LaunchProblem
			if msg.GetOwnDrain() != nil && !links.Exiting(l) {
				h.Events.Add(h.Store.Read(), l.Name, skerryv1.RunnerDraining, links.OwnDrainReason)
			}
			l.Take(msg)
			if places, freed := links.Freed(instances, msg.GetInstances()); freed && h.Freed != nil {
				h.Freed(l.Name, places)
			}
			instances = msg.GetInstances()
			if h.Reported != nil {
				h.Reported(l)
			}
			if h.Gangs != nil {
				h.Gangs(msg.GetGangs())
			}
			h.Events.LaunchProblem(h.Store.Read(), l.Name, old, l.Inventory().LaunchProblem)
		}
		feed.offer(msg.GetWorkspaces())
	}
	if err := stream.Err(); err != nil {
		return fmt.Errorf("watch workspaces: %w", err)
	}
	return nil
}

// headsFeed gathers changed heads while the previous batch is being committed,
// so that a busy runner costs few log entries.
type headsFeed struct {
	c      *Heads
	runner string
	wake   chan struct{}

	mu sync.Mutex
	// Latest news by workspace id, until it is committed.
	pending map[string]*raftlogv1.Head
}

// offer keeps what is news against the state; it never blocks.
func (f *headsFeed) offer(list []*skerryv1.Workspace) {
	f.mu.Lock()
	view := f.c.Store.Read()
	for _, ws := range list {
		known := view.Workspace(ws.GetId())
		head := recordable(view, ws)
		// A pending head is about to change the state, so a return to the recorded one is news.
		if known != nil && (f.isNews(view, known, head) || f.pending[ws.GetId()] != nil && f.pending[ws.GetId()].GetEpoch() == head.GetEpoch()) {
			f.pending[ws.GetId()] = head
		}
	}
	f.mu.Unlock()
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// isNews also takes what changes a branch that the runner keeps.
func (f *headsFeed) isNews(view state.Reader, known *raftlogv1.Workspace, head *raftlogv1.Head) bool {
	if known.GetRunner() == f.runner && known.GetEpoch() == head.GetEpoch() {
		return routing.Usable(known) == nil && newsworthy(known, head)
	}
	for _, b := range view.BranchesOfWorkspace(known.GetId()) {
		if b.GetRunner() == f.runner && b.GetEpoch() == head.GetEpoch() {
			return state.NewsOfBranch(b, head)
		}
	}
	return false
}

// newsworthy leaves out what says only that a workspace without commits is fine.
func newsworthy(known *raftlogv1.Workspace, head *raftlogv1.Head) bool {
	if known.GetHead() == nil && head.GetSeq() == 0 && head.GetEnvironments() == "" && head.GetState() == skerryv1.WorkspaceReady {
		return false
	}
	return state.Advances(known, head)
}

// headsDelay is how far the replicated heads may be behind the runners'.
const headsDelay = 100 * time.Millisecond

func (f *headsFeed) run(ctx context.Context) {
	// News comes in bursts; the log need not have each step.
	for task.AwaitChange(ctx, f.wake, headsDelay) {
		for more := true; more; {
			var err error
			if more, err = f.commitSome(ctx); err != nil {
				return
			}
		}
	}
}

// commitSome waits for room among the commands of all runners and commits what is
// pending by then. more: there may be more.
func (f *headsFeed) commitSome(ctx context.Context) (more bool, err error) {
	select {
	case f.c.Slots <- struct{}{}:
		defer func() { <-f.c.Slots }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	batch := f.take()
	if len(batch) == 0 {
		return false, nil
	}
	return true, f.commit(ctx, batch)
}

// commit repeats the same command until it is known to be applied or ctx ends.
func (f *headsFeed) commit(ctx context.Context, batch []*raftlogv1.Head) error {
	cmd := &raftlogv1.Command{Op: &raftlogv1.Command_UpdateHeads{UpdateHeads: &raftlogv1.UpdateHeads{Runner: f.runner, Heads: batch}}}
	for {
		_, err := f.c.Store.Apply(ctx, cmd)
		if err == nil {
			f.committed(batch)
			return nil
		}
		f.c.Logger.WarnContext(ctx, "commit heads", "runner", f.runner, "heads", len(batch), "error", err)
		if !pause.For(ctx, headsRetry) {
			return ctx.Err()
		}
	}
}

func (f *headsFeed) take() []*raftlogv1.Head {
	f.mu.Lock()
	defer f.mu.Unlock()
	var batch []*raftlogv1.Head
	for _, head := range f.pending {
		if len(batch) == maxHeads {
			break
		}
		batch = append(batch, head)
	}
	return batch
}

func (f *headsFeed) committed(batch []*raftlogv1.Head) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, head := range batch {
		if f.pending[head.GetWorkspaceId()] == head {
			delete(f.pending, head.GetWorkspaceId())
		}
	}
}

// flush commits what is pending when a link ends. The runner has acknowledged those
// commits, so their loss must be noticed if it returns without them.
func (f *headsFeed) flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), headsRetry)
	defer cancel()
	for more := true; more && ctx.Err() == nil && f.c.Leadership.Leads(); {
		more, _ = f.commitSome(ctx) // commit logs its failures
	}
}

// recordable is raftHead without what older coordinators would apply differently.
func recordable(view state.Reader, ws *skerryv1.Workspace) *raftlogv1.Head {
	head := raftHead(ws)
	if !view.Recovers() {
		head.Environments = ""
	}
	if view.Reclaims() {
		head.Bytes, head.Entries = ws.GetUsage().GetBytes(), ws.GetUsage().GetEntries()
	}
	return head
}

// raftHead is what the replicated state keeps of a runner's word, whatever its length.
func raftHead(ws *skerryv1.Workspace) *raftlogv1.Head {
	snap := ws.GetHead()
	return &raftlogv1.Head{WorkspaceId: input.Clip(ws.GetId(), input.MaxDigest), Epoch: ws.GetEpoch(), Seq: snap.GetSeq(), Digest: input.Clip(snap.GetDigest(), input.MaxDigest),
		Parent: input.Clip(snap.GetParent(), input.MaxDigest), Commit: input.Clip(snap.GetCommit(), input.MaxDigest), State: input.Clip(ws.GetState(), input.MaxDigest), Detail: input.Clip(ws.GetDetail(), input.MaxDetail),
		Environments: input.Clip(ws.GetEnvironmentsDigest(), input.MaxDigest)}
}

package workspace

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/journal"
)

// Workspace is the queue of writers, the commits and the epoch of one persistent directory.
type Workspace struct {
	// ID, Agent, UID and GID never change. UID is -1 where the daemon is an
	// ordinary user: files then belong to that user. Create files as Owner, not as UID.
	ID    string
	Agent string
	UID   int
	GID   int
	// Running executions can change the directory at any time.
	Running Running

	dir     directory
	writer  *writer
	meter   *meter
	history *history
	manager *Manager
	lane    lane
	// committing is the queue of LockCommits.
	committing lane
	// repair hands a Repair over to a writer whose commit failed. The writer sends
	// the channel that its next try closes.
	repair chan (<-chan struct{})
	// aside: the directory, head and record now belong to a later epoch.
	aside atomic.Bool
	idle  dormancy
	// visiting replaces the manager's limits during a visit.
	visiting visiting
	// retrying: RetryCommits is repairing it.
	retrying atomic.Bool
	// plain is set if the last snapshot found no extras below the root.
	plain atomic.Bool

	mu      sync.Mutex
	tried   chan struct{} // closed and renewed at the end of each Commit
	epoch   uint64
	head    cas.Head
	last    cas.Commit // that head names
	state   string
	detail  string
	from    cas.Commit // what an adopted workspace's first commit goes on from
	failure failure
	omitted string // see noteOmitted
}

// newWorkspace assembles a workspace whose directory has that name.
func newWorkspace(m *Manager, r journal.Workspace, name string, uid int) *Workspace {
	w := &Workspace{ID: r.ID, Agent: r.Agent, UID: uid, GID: uid, manager: m, lane: lane{most: m.cfg.MaxQueue},
		repair: make(chan (<-chan struct{})), tried: make(chan struct{}), epoch: r.Epoch, state: r.State, detail: r.Detail}
	w.dir = directory{path: filepath.Join(m.dir, name), uid: uid, owner: w.Owner, log: m.log.With("workspace", r.ID)}
	w.meter = &meter{dir: w.dir, store: m.store, limits: w.limits, head: w.usage, leftAtHome: w.leftAtHome}
	w.writer = &writer{dir: w.dir, meter: w.meter, store: m.store, floor: m.cfg.Floor,
		busy:  func() bool { return len(w.Running.IDs()) > 0 },
		spare: func(staged int64) bool { return m.hasFree(min(m.cfg.KeepFree, staged)) }}
	w.history = &history{id: r.ID, agent: r.Agent, journal: m.journal, head: w.Head, store: m.store, dir: w.dir, floor: m.cfg.Floor, maxChanged: m.cfg.MaxChangedPaths}
	return w
}

const exclusiveOwner = "a restore, move or recovery"

// Queue takes a place as the only writer without waiting.
func (w *Workspace) Queue() (*Ticket, error) { return w.Enqueue(Claim{Owner: exclusiveOwner}) }

// Enqueue takes a place among the writers without waiting.
func (w *Workspace) Enqueue(c Claim) (*Ticket, error) {
	t, err := w.lane.take(c)
	if errors.Is(err, ErrQueueFull) {
		return nil, problem.New(connect.CodeResourceExhausted, problem.WorkspaceQueueFull, "wait for some to end, or cancel them",
			"%d executions and writes wait for this workspace already (limit workspace_queue)", w.lane.most).Retry()
	}
	// After the ticket, which keeps the directory from being dropped.
	if err := w.wake(context.Background()); err != nil {
		t.Release()
		return nil, err
	}
	return t, nil
}

// Requeue takes a place for what was accepted before a restart, also when the
// bound has been lowered since. It does not restore a dropped directory.
func (w *Workspace) Requeue() (*Ticket, error) {
	return w.lane.take(Claim{Owner: exclusiveOwner, Force: true})
}

// Head gives the latest committed snapshot; zero before the first.
func (w *Workspace) Head() cas.Head {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.head
}

// usage is what the head holds.
func (w *Workspace) usage() (cas.TreeStats, cas.Digest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last.Stats, w.head.Tree
}

// Epoch gives the epoch under which this runner holds the workspace.
func (w *Workspace) Epoch() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.epoch
}

// Writable says whether a writer may start: not after a commit failed.
func (w *Workspace) Writable() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.state {
	case skerryv1.WorkspaceReady:
		return nil
	case skerryv1.WorkspaceFenced:
		return fencedError(w.ID)
	case skerryv1.WorkspaceRestoring:
		return problem.New(connect.CodeUnavailable, problem.WorkspaceMoving, "repeat the call a little later", "the workspace is being restored on this runner").Retry()
	}
	return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceNeedsRepair,
		RepairRemedy(w.detail), "the last commit of this workspace failed: %s", w.detail)
}

// Admit says whether new work may be accepted: the workspace is Writable and
// the host has room.
func (w *Workspace) Admit(ctx context.Context) error {
	if w.Writable() != nil {
		w.awaitRetry(ctx)
	}
	if err := w.Writable(); err != nil {
		return err
	}
	return w.manager.Admit(ctx, w.Agent)
}

// ErrCrowding is matched by a refusal of Config.AdmitAgent for the agent's own use of
// the disk. It also stops queued commands and checkpoints.
var ErrCrowding = errors.New("the agent uses too much of the remaining space")

// Admit says whether the host has room for new work of an agent.
func (m *Manager) Admit(ctx context.Context, agent string) error {
	switch {
	case m.cfg.AdmitAgent != nil:
		return m.cfg.AdmitAgent(ctx, agent)
	case m.cfg.Admit != nil:
		return m.cfg.Admit(ctx)
	}
	return nil
}

// Status is the workspace as the API shows it.
func (w *Workspace) Status() *skerryv1.Workspace {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := &skerryv1.Workspace{Id: w.ID, Agent: w.Agent, Epoch: w.epoch, State: w.state, Detail: w.detail, Dormant: w.idle.dormant.Load()}
	s.Head = headProto(w.last)
	s.Usage = w.meter.usage(w.last.Stats)
	return s
}

// HeadSnapshot is the latest committed snapshot; nil before the first.
func (w *Workspace) HeadSnapshot() *skerryv1.Snapshot {
	w.mu.Lock()
	defer w.mu.Unlock()
	return headProto(w.last)
}

func headProto(c cas.Commit) *skerryv1.Snapshot {
	if c.Seq == 0 {
		return nil
	}
	return &skerryv1.Snapshot{Digest: c.Tree.String(), Parent: c.ParentTree.String(), Commit: c.Digest.String(), Seq: c.Seq,
		Files: uint64(c.Stats.Files), Bytes: uint64(c.Stats.Bytes), SkippedCount: uint32(c.Stats.Skipped)}
}

func (w *Workspace) noteTried() {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.tried)
	w.tried = make(chan struct{})
}

func (w *Workspace) setState(ctx context.Context, state, detail string) {
	w.mu.Lock()
	if w.state == skerryv1.WorkspaceFenced {
		state = w.state // it stays a branch, whatever becomes of its last commit
	}
	w.state, w.detail = state, detail
	w.mu.Unlock()
	// The record outlives a restart; if it cannot be written, recovery finds the
	// uncommitted execution itself, so that the failure is only logged.
	if err := w.manager.journal.SetWorkspaceState(context.WithoutCancel(ctx), w.ID, state, detail); err != nil {
		w.manager.log.Error("workspace state not recorded", "workspace", w.ID, "state", state, "err", err)
	}
	w.manager.publish(w)
}

package pools

import (
	"context"
	"log/slog"
	"time"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/internal/fleet/scheduler"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// planEvery notices what changes without a command, such as links and clocks.
const planEvery = 200 * time.Millisecond

type workspaces interface {
	MoveIdle(ctx context.Context, ws *raftlogv1.Workspace, to string, force bool) error
	Recover(ctx context.Context, ws *raftlogv1.Workspace, to string) error
	CopyAhead(ctx context.Context, ws *raftlogv1.Workspace, to string) error
	Visit(ctx context.Context, ws *raftlogv1.Workspace, to string) error
	// Hosts returns a test that says why a workspace cannot visit a runner, or returns "".
	Hosts(ws *raftlogv1.Workspace) func(runner string) string
}

type router interface {
	SendHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, req *skerryv1.HeldRequest, terms *skerryv1.HomeTerms) error
	SupplyImage(ctx context.Context, ws *raftlogv1.Workspace, image string, terms *skerryv1.HomeTerms) error
	LiveWorkspace(ctx context.Context, ws *raftlogv1.Workspace, wait time.Duration) *skerryv1.Workspace
}

// Config has what a Manager uses.
type Config struct {
	Store  statestore.Store
	Links  links.Directory
	Router router
	Mover  workspaces
	Logger *slog.Logger
	Placer *routing.Placer
	// Scheduler orders all waits, and grants the chips of permanent runners.
	Scheduler *scheduler.Scheduler
	// ChooseStorage returns a storage runner for an agent, or "".
	ChooseStorage func(agent string, scope []string) string
	CopyArtifact  func(ctx context.Context, v *raftlogv1.ArtifactVersion, runner string) error
	CollectUsage  func(ctx context.Context, runner string) error
	Holdings      holdings
	Handover      handover
	Starts        starts
	Seen          completions
	// Borrowers names the runners that still read images from a lender, or returns "".
	Borrowers func(lender string) string
	// CheckQuota returns an error if the caller may not make a call.
	CheckQuota func(ctx context.Context, procedure string, req any) *problem.Error
}

// Manager is the leader's side of pools and visits. It keeps nothing that the next leader could
// not get from the state, the runners and the provisioners.
type Manager struct {
	Submitter  *Submitter
	Executions *Executions
	Visits     *Visits

	store      statestore.Store
	links      links.Directory
	mu         *monitor
	queue      *queue
	fleet      *fleet
	jobs       *jobs
	dispatcher *dispatcher
	mover      *mover
	lifecycle  *lifecycle
	visitor    *visitor
	copies     *copies
	steps      *steps
	shares     *scheduler.Scheduler
}

// New returns a Manager that does nothing before Run.
func New(cfg Config) *Manager {
	m := &Manager{store: cfg.Store, links: cfg.Links, mu: &monitor{changed: make(chan struct{}), kick: make(chan struct{}, 1)}}
	m.queue = &queue{links: m.links, mu: m.mu}
	m.fleet = &fleet{store: m.store, links: m.links, starts: cfg.Starts, mu: m.mu}
	m.jobs = &jobs{logger: cfg.Logger, mu: m.mu}
	finder := &finder{store: m.store, links: m.links, placer: cfg.Placer, workspaces: cfg.Mover, scheduler: cfg.Scheduler}
	m.dispatcher = &dispatcher{store: m.store, queue: m.queue, finder: finder, router: cfg.Router, checkQuota: cfg.CheckQuota}
	m.mover = &mover{store: m.store, links: m.links, workspaces: cfg.Mover, chooseStorage: cfg.ChooseStorage, queue: m.queue, fleet: m.fleet, jobs: m.jobs}
	m.lifecycle = &lifecycle{store: m.store, links: m.links, logger: cfg.Logger, copyArtifact: cfg.CopyArtifact, collectUsage: cfg.CollectUsage, holdings: cfg.Holdings,
		handover: cfg.Handover, borrowers: cfg.Borrowers,
		queue: m.queue, fleet: m.fleet, jobs: m.jobs, mover: m.mover}
	m.Submitter = &Submitter{store: m.store, queue: m.queue, fleet: m.fleet}
	m.shares = cfg.Scheduler
	m.visitor = &visitor{store: m.store, links: m.links, workspaces: cfg.Mover, queue: m.queue, jobs: m.jobs, dispatcher: m.dispatcher,
		finder: finder, chips: cfg.Scheduler.Source(m.mu.wake)}
	m.Executions = &Executions{store: m.store, links: m.links, queue: m.queue, fleet: m.fleet, visitor: m.visitor, seen: cfg.Seen, logger: cfg.Logger}
	m.steps = &steps{store: m.store, links: m.links, queue: m.queue, jobs: m.jobs}
	m.copies = &copies{store: m.store, links: m.links, jobs: m.jobs, steps: m.steps, collectUsage: cfg.CollectUsage}
	m.Visits = &Visits{store: m.store, links: m.links, queue: m.queue, submitter: m.Submitter, finder: finder, visitor: m.visitor, scheduler: cfg.Scheduler}
	m.reset()
	return m
}

func (m *Manager) reset() {
	for _, e := range m.queue.entries {
		e.phase = closed
	}
	m.queue.entries, m.queue.loaded, m.queue.wishes = map[string]*entry{}, map[string]*links.Link{}, map[string]*wish{}
	m.fleet.pilots, m.fleet.pools, m.fleet.leading = map[string]*pilot{}, map[string]*observation{}, false
	m.queue.unlisted = map[string]*entry{}
	m.queue.instancePools = map[string]string{}
	m.jobs.byID = map[string]*job{}
	m.steps.ended = map[string]endedStep{}
	m.visitor.stays, m.visitor.unread = map[string]*stay{}, map[string]bool{}
}

// Run is a leader's task.
func (m *Manager) Run(ctx context.Context) {
	defer m.mu.update(m.reset)
	defer m.jobs.running.Wait()
	for ctx.Err() == nil {
		changed := m.store.ChangedIn(state.Fleet)
		var tick <-chan time.Time
		began := time.Now()
		if next := m.round(ctx); next > 0 {
			tick = time.After(next)
		}
		pause.For(ctx, min(time.Since(began), planEvery)) // calls need the lock too
		select {
		case <-ctx.Done():
		case <-changed:
		case <-m.mu.kick:
		case <-tick:
		}
	}
}

// Reported follows each inventory of a runner, so that the executions that it holds become known.
func (m *Manager) Reported(l *links.Link) {
	if l.IsPilot || l.Inventory().Scheduling == nil || m.queue.mirrors(l) {
		return
	}
	m.mu.update(func() { m.visitor.unread[l.Name] = true })
}

// round starts what is due. It returns the time until the next one, or 0 if only a change needs that.
func (m *Manager) round(ctx context.Context) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.mu.broadcast()
	m.fleet.leading = true
	view := m.store.Read()
	m.fleet.forget(view)
	m.queue.forget(view)
	m.jobs.forget()
	for _, r := range view.StorageRunners() {
		if l := m.links.Get(r.GetName()); l != nil && m.queue.loaded[l.Name] != l {
			m.jobs.start(ctx, "load "+l.Name, func() error {
				_, err := m.queue.open(ctx, l.Name)
				return err
			})
		}
	}
	for _, pool := range view.Pools() {
		for _, p := range view.PilotsOf(pool.GetName()) {
			m.lifecycle.tendPilot(ctx, view, p)
		}
	}
	s := &poolRound{store: m.store, links: m.links, queue: m.queue, fleet: m.fleet, jobs: m.jobs, dispatcher: m.dispatcher, mover: m.mover, lifecycle: m.lifecycle, shares: m.shares,
		view: view, machines: map[string]*machine{}, lines: map[string]*line{}}
	s.schedule(ctx)
	m.mover.dropBranches(ctx, view)
	visits := m.visitor.round(ctx, view)
	copying := m.steps.round(ctx, view)
	kept := m.copies.round(ctx, view)
	switch {
	case visits || copying || len(view.Pools())+len(view.StorageRunners()) > 0:
		return planEvery
	case kept:
		return copiesEvery
	}
	return 0
}

func apply(ctx context.Context, store statestore.Store, cmd *raftlogv1.Command) error {
	_, err := store.Apply(ctx, cmd)
	return err
}

// Package pools runs work on pilots, which are runners that a provisioner starts as
// batch jobs. It queues requests on storage runners, moves workspaces to pilots and
// back, and removes pilots that have left.
package pools

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/links"
	"skerry.internal/coordinator/internal/statestore"
	"skerry.internal/coordinator/internal/task"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// planEvery notices what changes without a command, such as links and clocks.
	planEvery = 200 * time.Millisecond
	jobRetry  = time.Second
)

type mover interface {
	MoveIdle(ctx context.Context, ws *raftlogv1.Workspace, to string, force bool) error
	Recover(ctx context.Context, ws *raftlogv1.Workspace, to string) error
}

type router interface {
	SendHeld(ctx context.Context, ws *raftlogv1.Workspace, id string, req *skerryv1.HeldRequest) error
}

// Config has what a Manager uses.
type Config struct {
	Store  statestore.Store
	Links  links.Directory
	Router router
	Mover  mover
	Logger *slog.Logger
	// ChooseStorage returns a storage runner for an agent, or "".
	ChooseStorage func(agent string, scope []string) string
	CopyArtifact  func(ctx context.Context, v *raftlogv1.ArtifactVersion, runner string) error
	CollectUsage  func(ctx context.Context, runner string) error
	// CheckQuota returns an error if the caller may not make a call.
	CheckQuota func(ctx context.Context, procedure string, req any) *problem.Error
}

// Manager is the leader's side of pools. It keeps nothing that the next leader could
// not get from the state, the runners and the provisioners.
type Manager struct {
	Config
	queue
	copying task.KeyLock // by execution

	// queue.mu guards the rest.
	leading bool
	pilots  map[string]*pilot
	pools   map[string]*observation
	wishes  map[string]*wish // by workspace
	jobs    map[string]*job  // by the id of what they change
	running sync.WaitGroup
}

// job is background work that is running, or has failed recently.
type job struct {
	// pilot and amount are what a move has reserved.
	pilot  string
	amount amount
	err    error
	ended  time.Time
}

// New returns a Manager that does nothing before Run.
func New(cfg Config) *Manager {
	m := &Manager{Config: cfg, queue: queue{links: cfg.Links, changed: make(chan struct{}), kick: make(chan struct{}, 1)}}
	m.reset()
	return m
}

func (m *Manager) reset() {
	for _, e := range m.entries {
		e.phase = closed
	}
	m.entries, m.loaded, m.leading = map[string]*entry{}, map[string]*links.Link{}, false
	m.pilots, m.pools, m.wishes, m.jobs = map[string]*pilot{}, map[string]*observation{}, map[string]*wish{}, map[string]*job{}
}

// Run is a leader's task.
func (m *Manager) Run(ctx context.Context) {
	defer m.update(m.reset)
	defer m.running.Wait()
	for ctx.Err() == nil {
		changed := m.Store.ChangedIn(state.Fleet)
		var tick <-chan time.Time
		if m.round(ctx) {
			tick = time.After(planEvery)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-m.kick:
		case <-tick:
		}
	}
}

// round starts what is due. It reports false for a cluster without pools or storage runners.
func (m *Manager) round(ctx context.Context) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	defer m.broadcast()
	m.leading = true
	view := m.Store.Read()
	m.forget(view)
	for _, r := range view.StorageRunners() {
		if l := m.Links.Get(r.GetName()); l != nil && m.loaded[l.Name] != l {
			m.start(ctx, "load "+l.Name, func() error {
				_, err := m.open(ctx, l.Name)
				return err
			})
		}
	}
	for _, pool := range view.Pools() {
		for _, p := range view.PilotsOf(pool.GetName()) {
			m.tendPilot(ctx, view, p)
		}
	}
	m.schedule(ctx, view)
	m.dropBranches(ctx, view)
	return len(view.Pools())+len(view.StorageRunners()) > 0
}

// forget drops what belongs to things that no longer exist.
func (m *Manager) forget(view state.Reader) {
	for name := range m.pilots {
		if view.Pilot(name) == nil {
			delete(m.pilots, name)
		}
	}
	for name := range m.pools {
		if view.Pool(name) == nil {
			delete(m.pools, name)
		}
	}
	for name := range m.loaded {
		if !view.Runner(name).GetStorageOnly() {
			m.merge(&links.Link{Name: name}, nil)
			delete(m.loaded, name)
		}
	}
	for id, j := range m.jobs {
		if j.err != nil && time.Since(j.ended) > 5*jobRetry {
			delete(m.jobs, id)
		}
	}
}

// start runs do unless a job of that id is running or has just failed. It needs mu,
// and returns the job if it started.
func (m *Manager) start(ctx context.Context, id string, do func() error) *job {
	last := m.jobs[id]
	if last != nil && (last.ended.IsZero() || time.Since(last.ended) < jobRetry) {
		return nil
	}
	j := &job{}
	m.jobs[id] = j
	m.running.Go(func() {
		err := do()
		if err != nil && ctx.Err() == nil && (last == nil || last.err.Error() != err.Error()) {
			m.Logger.InfoContext(ctx, "step of a pool will be retried", "id", id, "error", err)
		}
		m.update(func() {
			if j.err, j.ended = err, time.Now(); err == nil {
				delete(m.jobs, id)
			}
		})
	})
	return j
}

func (m *Manager) apply(ctx context.Context, cmd *raftlogv1.Command) error {
	_, err := m.Store.Apply(ctx, cmd)
	return err
}

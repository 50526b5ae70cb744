package workspace

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/journal"
)

// Config is what an operator may choose.
type Config struct {
	// Kind of the ids; empty: ids.Workspace.
	Kind ids.Kind
	// Scratch gives each a directory of its own beside the tree, which counts to
	// what the commands that run in it may take of the disk.
	Scratch bool
	// FirstUID and UIDs are the range that agents' uids come from. UIDs 0: the
	// daemon is an ordinary user and everything belongs to it.
	FirstUID, UIDs uint32
	// AgentUID returns an agent's uid in that range; see journal.ClusterUIDs. If it is nil, a new agent gets the lowest free one.
	AgentUID func(ctx context.Context, agent string) (uid uint32, assigned bool, err error)
	// MaxQueue bounds the writers that wait for one workspace.
	MaxQueue int
	// MaxChangedPaths bounds each list of changed paths in a record.
	MaxChangedPaths int
	// MaxFileBytes bounds one written or uploaded file.
	MaxFileBytes int64
	// Quota bounds what each workspace may hold.
	Quota Quota
	// Admit refuses new writers when the host has no room for them. May be nil.
	Admit func(context.Context) error
	// AdmitAgent replaces Admit if it is set. See ErrCrowding.
	AdmitAgent func(ctx context.Context, agent string) error
	// KeepFree is the free space, in bytes, that large commits and uploads leave to others.
	KeepFree int64
	Floor    Floor
	// Step is told of each step of a commit after which the daemon may crash. It
	// is for tests, which crash there; nil: nobody is.
	Step func(step string)
}

func (c Config) step(step string) {
	if c.Step != nil {
		c.Step(step)
	}
}

// Manager opens workspaces and keeps them open.
type Manager struct {
	// Deprecated: see [Spare].
	Spare *Spare

	dir      string
	store    *cas.Store
	journal  *journal.Journal
	cfg      Config
	log      *slog.Logger
	metrics  *metrics
	reader   *reader
	owners   owners
	erased   sync.Map // workspace id to the last epoch that this process erased
	reloaded atomic.Pointer[limits]
	// The state of RetryCommits. abandoned: a failed commit has left garbage.
	retryNow            chan struct{}
	retrying, abandoned atomic.Bool

	mu       sync.Mutex
	open     map[string]*Workspace
	watchers map[chan *Workspace]struct{}
	// stopped ends every Watch.
	stopped chan struct{}
	stop    sync.Once
}

// NewManager uses dir/ID/tree as the directory of workspace ID. It owns neither
// the store nor the journal.
func NewManager(dir string, store *cas.Store, j *journal.Journal, cfg Config, log *slog.Logger, reg prometheus.Registerer) (*Manager, error) {
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return nil, err
	}
	if cfg.Kind == "" {
		cfg.Kind = ids.Workspace
	}
	if cfg.AgentUID == nil {
		cfg.AgentUID = func(ctx context.Context, agent string) (uint32, bool, error) {
			uid, err := j.AgentUID(ctx, agent, cfg.FirstUID, cfg.UIDs)
			return uid, false, err
		}
	}
	spare, err := newSpare(dir, j, cfg)
	if err != nil {
		return nil, err
	}
	m := &Manager{Spare: spare, dir: dir, store: store, journal: j, cfg: cfg, log: log, metrics: newMetrics(reg, store), owners: owners{journal: j}, reader: newReader(store, cfg.Floor),
		open: map[string]*Workspace{}, watchers: map[chan *Workspace]struct{}{}, stopped: make(chan struct{}), retryNow: make(chan struct{}, 1)}
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_runner_workspaces_stuck",
		Help: "Workspaces with changes that could not be committed."}, m.countStuck))
	return m, nil
}

// Get opens the workspace that the coordinator assigned, creating it when new.
// It restores a directory that was dropped while idle.
func (m *Manager) Get(ctx context.Context, id, agent string, epoch uint64) (*Workspace, error) {
	w, err := m.Committed(ctx, id, agent, epoch)
	if err == nil {
		err = w.wake(ctx)
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}

// Committed is Get for a caller that reads only snapshots. The directory may be missing.
func (m *Manager) Committed(ctx context.Context, id, agent string, epoch uint64) (*Workspace, error) {
	if _, err := ids.Parse(m.cfg.Kind, id); err != nil {
		return nil, problem.Missing("workspace", "no workspace %q", id)
	}
	w := m.Open(id)
	if w != nil && w.Agent == agent && w.Epoch() == epoch {
		return w, nil
	}
	if w != nil && w.Agent == agent {
		if branch, err := m.AtEpoch(ctx, id, epoch); branch != nil || err != nil {
			return branch, err
		}
	}
	record, err := m.ensure(ctx, id, agent, epoch)
	switch {
	case errors.Is(err, journal.ErrFenced):
		return nil, problem.New(connect.CodeAborted, problem.Fenced, "ask the coordinator again: the workspace was reassigned",
			"epoch %d of workspace %s is stale", epoch, id).Because(err)
	case errors.Is(err, journal.ErrNotFound):
		return nil, problem.Missing("workspace", "no workspace %q", id)
	case err != nil:
		return nil, err
	}
	return m.load(ctx, record)
}

// Recorded opens every workspace of this manager's kind in the journal, for
// recovery at start.
func (m *Manager) Recorded(ctx context.Context) (map[string]*Workspace, error) {
	records, err := m.journal.Workspaces(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string]*Workspace{}
	for _, r := range records {
		if _, err := ids.Parse(m.cfg.Kind, r.ID); err != nil {
			continue // of another manager
		}
		if all[r.ID], err = m.load(ctx, r); err != nil {
			return nil, fmt.Errorf("open workspace %s: %w", r.ID, err)
		}
	}
	return all, nil
}

func (m *Manager) load(ctx context.Context, r journal.Workspace) (*Workspace, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if w := m.open[r.ID]; w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		if r.Epoch > w.epoch {
			if err := m.store.Fence(ctx, r.ID, r.Epoch); err != nil {
				return nil, err
			}
			w.epoch = r.Epoch
		}
		return w, nil
	}
	uid := -1
	if m.cfg.UIDs > 0 {
		own, _, err := m.cfg.AgentUID(ctx, r.Agent)
		if err == nil {
			err = m.owners.load(ctx, r.ID)
		}
		if err != nil {
			return nil, err
		}
		uid = int(own)
	}
	w := newWorkspace(m, r, r.ID, uid)
	w.idle.used = time.Now()
	err := w.readHead(ctx, r.ID)
	if err == nil && w.head.Seq == 0 && w.Fenced() { // SetAside may have been interrupted
		err = w.readHead(ctx, w.BranchName())
		w.aside.Store(w.head.Seq > 0)
	}
	if err == nil {
		err = errors.Join(w.loadHomeLimits(ctx), w.makeDirs(ctx), w.meter.setProject())
	}
	if err != nil {
		return nil, err
	}
	m.open[r.ID] = w
	return w, nil
}

// damaged reports whether an error comes from an object that is known to be damaged or lost.
func (m *Manager) damaged(err error) bool {
	return errors.Is(err, cas.ErrCorrupt) || errors.Is(err, cas.ErrNotFound) && !m.store.Sound()
}

// readHead loads the head of that name from the store, if it exists.
func (w *Workspace) readHead(ctx context.Context, name string) error {
	head, err := w.manager.store.Head(ctx, name)
	if errors.Is(err, cas.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	last, err := w.manager.store.ReadCommit(ctx, head.Commit)
	if w.manager.damaged(err) { // the daemon must start, so that the commit can be repaired
		last, err = cas.Commit{Digest: head.Commit, Head: w.ID, Tree: head.Tree, Epoch: head.Epoch, Seq: head.Seq, Source: head.Source}, nil
	}
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.head, w.last = head, last
	return nil
}

// makeDirs creates what is missing. The tree belongs to the agent alone. Its
// parents can be passed by every user but not listed, which saves the sandbox a
// mount namespace.
func (w *Workspace) makeDirs(ctx context.Context) error {
	if err := os.MkdirAll(w.dir.path, 0o711); err != nil {
		return err
	}
	// What a crash left staged belongs to no write any more.
	if err := cas.RemoveTree(w.dir.path + "/tmp"); err != nil {
		return err
	}
	if err := os.Mkdir(w.dir.path+"/tmp", 0o700); err != nil {
		return err
	}
	if err := cas.EndRestores(w.Tree()); err != nil || w.manager.cfg.Scratch {
		return err // a tree that is not shown has no directory
	}
	if w.resumeDormancy() {
		return nil
	}
	// No agent can remove the directory itself. An empty one would be committed.
	if !w.Shown() && w.head.Seq > 0 && !w.Fenced() {
		w.manager.log.Warn("workspace directory is missing; restoring it from the last snapshot", "workspace", w.ID)
		if err := w.restoreAll(ctx, w.head.Tree); w.manager.damaged(err) {
			w.idle.dormant.Store(true) // its next use tries again, after a repair
			return nil
		} else if err != nil {
			return fmt.Errorf("restore the missing directory: %w", err)
		}
	}
	return w.MakeTree()
}

// StopWatching ends every Watch without an error.
func (m *Manager) StopWatching() { m.stop.Do(func() { close(m.stopped) }) }

// Watch calls fn for each open workspace and then for each change, until ctx
// ends, fn fails or StopWatching. Changes that come faster than fn are merged.
func (m *Manager) Watch(ctx context.Context, fn func([]*Workspace) error) error {
	ch := make(chan *Workspace, 64)
	m.mu.Lock()
	m.watchers[ch] = struct{}{}
	all := slices.Collect(maps.Values(m.open))
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		delete(m.watchers, ch)
		m.mu.Unlock()
	}()
	for {
		if err := fn(all); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.stopped:
			return nil
		case w := <-ch:
			all = m.drain(ch, w)
		}
	}
}

// drain collects what is waiting. A full channel means that changes were not
// queued, and then everything is given again.
func (m *Manager) drain(ch chan *Workspace, first *Workspace) []*Workspace {
	if len(ch) >= cap(ch)-1 {
		for len(ch) > 0 {
			<-ch
		}
		return m.All()
	}
	seen := map[*Workspace]bool{first: true}
	all := []*Workspace{first}
	for len(ch) > 0 {
		if w := <-ch; !seen[w] {
			seen[w] = true
			all = append(all, w)
		}
	}
	return all
}

// All lists the open workspaces, including branches.
func (m *Manager) All() []*Workspace {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Values(m.open))
}

// Announce tells those that watch that what is told along with the workspace
// has changed, such as how much runs here.
func (w *Workspace) Announce() { w.manager.publish(w) }

// AnnounceAgent announces each open workspace of an agent.
func (m *Manager) AnnounceAgent(agent string) {
	for _, w := range m.All() {
		if w.Agent == agent {
			w.Announce()
		}
	}
}

func (m *Manager) publish(w *Workspace) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for ch := range m.watchers {
		select {
		case ch <- w:
		default: // full: drain gives everything again
		}
	}
}

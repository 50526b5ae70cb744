package envmgr

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"
)

// memory is Records and Prefixes in memory.
type memory struct {
	mu sync.Mutex
	// hiding is held by tests that let Hide take long.
	hiding sync.RWMutex
	envs   map[string]Environment
	revs   map[string]Revision
	// dirs are prefixes that lie on the disk, trees what is committed, by revision.
	dirs, trees map[string]string
	// busy revisions are in use.
	busy map[string]bool
	// listing, if set, is called by List before it looks.
	listing func()
}

func newMemory() *memory {
	return &memory{envs: map[string]Environment{}, revs: map[string]Revision{}, dirs: map[string]string{}, trees: map[string]string{}, busy: map[string]bool{}}
}

func (m *memory) Environment(_ context.Context, id string) (Environment, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	e, ok := m.envs[id]
	if !ok {
		return e, noEnvironment()
	}
	e.Moves = slices.Clone(e.Moves)
	return e, nil
}

func (m *memory) Environments(context.Context) ([]Environment, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Environment
	for _, e := range m.envs {
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b Environment) int { return compareText(a.ID, b.ID) })
	return all, nil
}

func (m *memory) Revision(_ context.Context, id string) (Revision, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.revs[id]
	if !ok {
		return r, noRevision()
	}
	return r, nil
}

func (m *memory) find(keep func(Revision) bool) []Revision {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Revision
	for _, r := range m.revs {
		if keep(r) {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b Revision) int { return compareText(a.ID, b.ID) })
	return all
}

func (m *memory) Revisions(_ context.Context, environment string) ([]Revision, error) {
	return m.find(func(r Revision) bool { return r.Environment == environment }), nil
}

func (m *memory) Building(context.Context) ([]Revision, error) {
	return m.find(func(r Revision) bool { return r.State == Building }), nil
}

func (m *memory) ByKey(_ context.Context, agent, key string) (Revision, error) {
	all := m.find(func(r Revision) bool { return r.Agent == agent && r.Key == key })
	if len(all) == 0 {
		return Revision{}, noRevision()
	}
	return all[0], nil
}

func (m *memory) Save(_ context.Context, env *Environment, revisions ...*Revision) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if env != nil {
		for _, e := range m.envs {
			if e.ID != env.ID && e.Agent == env.Agent && FoldName(e.Name) == FoldName(env.Name) {
				return Refuse(NameTaken, "name", "choose another", "is taken")
			}
		}
		m.envs[env.ID] = *env
	}
	for _, r := range revisions {
		m.revs[r.ID] = *r
	}
	return nil
}

func (m *memory) Delete(_ context.Context, environment string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.envs, environment)
	for id, r := range m.revs {
		if r.Environment == environment {
			delete(m.revs, id)
		}
	}
	return nil
}

func (m *memory) DeleteRevisions(_ context.Context, ids []string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ids {
		delete(m.revs, id)
	}
	return nil
}

func (m *memory) Prepare(_ context.Context, rev Revision, tree string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dirs[rev.ID] = tree
	return nil
}

func (m *memory) Commit(_ context.Context, rev Revision) (Tree, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.trees[rev.ID] = "tree of " + rev.ID
	return Tree{Digest: m.trees[rev.ID], Files: 1, Bytes: 1}, nil
}

func (m *memory) Show(_ context.Context, rev Revision) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dirs[rev.ID] = rev.Digest
	return nil
}

func (m *memory) Hide(_ context.Context, rev Revision) error {
	m.hiding.RLock()
	defer m.hiding.RUnlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.busy[rev.ID] {
		delete(m.dirs, rev.ID)
	}
	return nil
}

func (m *memory) Remove(_ context.Context, id string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.busy[id] {
		delete(m.dirs, id)
		delete(m.trees, id)
	}
	return nil
}

func (m *memory) List(context.Context) ([]string, error) {
	if m.listing != nil {
		m.listing()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	all := map[string]bool{}
	for id := range m.dirs {
		all[id] = true
	}
	for id := range m.trees {
		all[id] = true
	}
	var ids []string
	for id := range all {
		ids = append(ids, id)
	}
	return ids, nil
}

func (m *memory) has() (dirs, trees int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.dirs), len(m.trees)
}

// worker is a Runner whose steps end when they are let.
type worker struct {
	mu    sync.Mutex
	order []string // packages of the steps in the order of their beginning
	// hold, by package, is closed to let its step end; none: at once.
	hold map[string]chan struct{}
	fail map[string]bool
}

func (w *worker) Run(ctx context.Context, rev Revision, step Step, started func(string)) (Outcome, error) {
	name := "create"
	if len(rev.Change.Packages) > 0 {
		name = rev.Change.Packages[0]
	}
	w.mu.Lock()
	w.order = append(w.order, name)
	hold, fail := w.hold[name], w.fail[name]
	w.mu.Unlock()
	started("ex_" + rev.ID + step.Name)
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			if context.Cause(ctx) == ErrCancel { //nolint:errorlint // it is the cause itself
				return Outcome{Execution: "ex", Cancelled: true}, nil
			}
			return Outcome{}, ctx.Err()
		}
	}
	if fail {
		return Outcome{Execution: "ex", Detail: "exited with 1", Tail: "it is broken"}, nil
	}
	return Outcome{Execution: "ex", Completed: true, Result: []byte(`{"tools":{"t":"1"},"packages":[{"manager":"m","name":"` + name + `","version":"1"}]}`)}, nil
}

// plainManager takes every package, and makes one step.
type plainManager struct{}

func (plainManager) Name() string                                              { return "m" }
func (plainManager) Languages() []Language                                     { return []Language{Python} }
func (plainManager) Available(context.Context) error                           { return nil }
func (plainManager) CheckLocked(string, []Package) error                       { return nil }
func (plainManager) Check(_ string, p []string, _ Operation) ([]string, error) { return p, nil }
func (plainManager) Sources(context.Context, Change) (Sources, error)          { return Sources{}, nil }
func (plainManager) Plan(context.Context, Environment, Revision, *Revision) ([]Step, error) {
	return []Step{{Name: "make", WritesPrefix: true}}, nil
}

type bed struct {
	*Service
	*memory
	*worker
	t *testing.T
}

var owner = Caller{Agent: "ada"}

func newBed(t *testing.T, change func(*Config)) *bed {
	t.Helper()
	b := &bed{memory: newMemory(), worker: &worker{hold: map[string]chan struct{}{}, fail: map[string]bool{}}, t: t}
	var mu sync.Mutex
	n := 0
	cfg := Config{Managers: []Manager{plainManager{}}, MaxEnvironments: 3, MaxQueue: 2, KeepRevisions: 2, NewID: func(kind string) string {
		mu.Lock()
		defer mu.Unlock()
		n++
		return fmt.Sprintf("%s_%04d", kind, n)
	}}
	if change != nil {
		change(&cfg)
	}
	b.Service = New(cfg, b.memory, b.memory, b.worker, slog.New(slog.DiscardHandler))
	if err := b.Recover(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b
}

func (b *bed) ended(rev Revision) Revision {
	b.t.Helper()
	_, r, err := b.Await(b.t.Context(), owner, rev.ID, time.Minute)
	if err != nil || r.State == Building {
		b.t.Fatalf("%+v %v", r, err)
	}
	return r
}

func (b *bed) made(name string) Environment {
	b.t.Helper()
	e, rev, err := b.Create(b.t.Context(), owner, CreateRequest{Name: name, Language: Python})
	if err != nil {
		b.t.Fatal(err)
	}
	if r := b.ended(rev); r.State != Ready {
		b.t.Fatalf("%+v", r.Failure)
	}
	return e
}

func (b *bed) install(env, name string) Revision {
	b.t.Helper()
	_, rev, err := b.Change(b.t.Context(), owner, ChangeRequest{Environment: env, Operation: OpInstall, Packages: []string{name}})
	if err != nil {
		b.t.Fatal(err)
	}
	return rev
}

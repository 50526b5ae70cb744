package envmgr

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/internal/base/gate"
	"skerry.internal/internal/linux/hostprobe"
)

// Service owns the environments of one runner. Its methods are safe for
// concurrent use.
type Service struct {
	cfg      Config
	records  *digestingRecords
	prefixes Prefixes
	runner   Runner
	log      *slog.Logger

	// ctx ends with Close; changes under way go on by Recover of a later Service.
	ctx  context.Context //nolint:containedctx // lifetime of the goroutines below
	stop context.CancelFunc
	wg   sync.WaitGroup
	// callers is entered by each call that adds to wg, so that none does while Close waits for wg.
	callers gate.Gate

	// edit is held while an environment's record is read and written back.
	edit sync.Mutex
	// starting serializes the creation of starter bases.
	starting sync.Mutex

	// bases are the names of shared environments that have a head, sorted.
	bases atomic.Pointer[[]string]

	mu sync.Mutex
	// builds that have not ended, by revision.
	builds map[string]*build
	lanes  map[string]*lane
}

// build is a change under way.
type build struct {
	done   chan struct{}
	cancel context.CancelCauseFunc
}

// lane lets the changes of one environment through one after the other, in the
// order in which they were accepted.
type lane struct {
	last  chan struct{} // closed when the last of them has passed
	count int           // in it or waiting
}

// New makes a service that has recovered nothing yet.
func New(cfg Config, records Records, prefixes Prefixes, runner Runner, log *slog.Logger) *Service {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Step == nil {
		cfg.Step = func(string) {}
	}
	s := &Service{cfg: cfg, records: &digestingRecords{Records: records, notify: cfg.Changed, digests: map[string]string{}}, prefixes: prefixes, runner: runner, log: log, builds: map[string]*build{}, lanes: map[string]*lane{}}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Close ends every wait. What the steps of changes run goes on.
func (s *Service) Close() {
	s.stop()
	s.callers.Close()
	s.wg.Wait()
}

func errClosed() error {
	return Refuse(NotReady, "", "repeat the call a little later", "the runner is being stopped")
}

// Caller is who asks. Admins see and change the environments of all agents.
type Caller struct {
	Agent string
	Admin bool
	// StepSettings become those of each revision that the caller begins.
	StepSettings string
}

func (c Caller) sees(e Environment) bool { return c.Admin || e.Shared || e.Agent == c.Agent }

// Get gives an environment that the caller may use.
func (s *Service) Get(ctx context.Context, c Caller, id string) (Environment, error) {
	e, err := s.records.Environment(ctx, id)
	if err != nil {
		return e, err
	}
	if !c.sees(e) {
		return Environment{}, noEnvironment()
	}
	return e, nil
}

// owned gives an environment that the caller may change.
func (s *Service) owned(ctx context.Context, c Caller, id string) (Environment, error) {
	e, err := s.Get(ctx, c, id)
	if err == nil && !c.Admin && (e.Shared || e.Agent != c.Agent) {
		err = Refuse(Protected, "environmentId", "create an environment of your own with it as base", "%q is a base, which only an admin changes", e.Name)
	}
	return e, err
}

// List gives the environments that the caller may use, by name.
func (s *Service) List(ctx context.Context, c Caller) ([]Environment, error) {
	all, err := s.active(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(e Environment) bool { return !c.sees(e) })
	slices.SortFunc(all, func(a, b Environment) int { return compareText(FoldName(a.Name), FoldName(b.Name), a.ID, b.ID) })
	return all, nil
}

// Revision gives a revision of an environment that the caller may use.
func (s *Service) Revision(ctx context.Context, c Caller, id string) (Environment, Revision, error) {
	r, err := s.records.Revision(ctx, id)
	if err != nil {
		return Environment{}, r, err
	}
	e, err := s.Get(ctx, c, r.Environment)
	if err != nil {
		return e, Revision{}, noRevision()
	}
	return e, r, nil
}

// History gives an environment and its revisions, newest first.
func (s *Service) History(ctx context.Context, c Caller, id string) (Environment, []Revision, error) {
	e, err := s.Get(ctx, c, id)
	if err != nil {
		return e, nil, err
	}
	all, err := s.records.Revisions(ctx, id)
	slices.Reverse(all)
	return e, all, err
}

// Head gives the revision that an execution started now would use.
func (s *Service) Head(ctx context.Context, c Caller, id string) (Environment, Revision, error) {
	e, err := s.Get(ctx, c, id)
	if err != nil {
		return e, Revision{}, err
	}
	if e.Head == "" && s.changing(e.ID) {
		return e, Revision{}, Refuse(NotReady, "environmentId", "repeat the call when it is ready, see skerry env history", "%q is still being built", e.Name)
	}
	if e.Head == "" {
		return e, Revision{}, s.notBuilt(ctx, e)
	}
	r, err := s.records.Revision(ctx, e.Head)
	return e, r, err
}

// notBuilt reports why an environment that is not being built has no head.
func (s *Service) notBuilt(ctx context.Context, e Environment) error {
	all, err := s.records.Revisions(ctx, e.ID)
	if err != nil {
		return err
	}
	why := &Failure{Detail: "its build was interrupted"}
	if len(all) > 0 && all[0].Failure != nil { // later changes failed because of the first
		why = all[0].Failure
	}
	remedy := "create the environment again; the same name replaces it"
	if e.Shared {
		remedy = "use another environment, or ask an admin to create this one again"
	} else if why.Remedy != "" {
		remedy = why.Remedy + "; then " + remedy
	}
	return Refuse(NotReady, "environmentId", remedy, "%q was not built: %s", e.Name, shown(why.Detail, maxText))
}

// Await gives the revision when it no longer builds or wait has passed.
func (s *Service) Await(ctx context.Context, c Caller, id string, wait time.Duration) (Environment, Revision, error) {
	e, r, err := s.Revision(ctx, c, id)
	if err != nil || wait <= 0 { // a change that has its final state may still block Rollback and Delete
		return e, r, err
	}
	s.mu.Lock()
	b := s.builds[id]
	s.mu.Unlock()
	if b != nil {
		timer := time.NewTimer(wait)
		defer timer.Stop()
		select {
		case <-b.done:
		case <-timer.C:
		case <-s.ctx.Done():
		case <-ctx.Done():
			return e, r, context.Cause(ctx)
		}
	}
	return s.Revision(ctx, c, id)
}

// Cancel ends a change. It is no error when that has ended already.
func (s *Service) Cancel(ctx context.Context, c Caller, id string) error {
	e, _, err := s.Revision(ctx, c, id)
	if err == nil {
		_, err = s.owned(ctx, c, e.ID)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.builds[id]; b != nil {
		b.cancel(ErrCancel)
	}
	return nil
}

// known gives the revision that the same request with the same key made.
func (s *Service) known(ctx context.Context, agent, key, hash string) (*Revision, error) {
	if key == "" {
		return nil, nil //nolint:nilnil // there is none, and that is no error
	}
	r, err := s.records.ByKey(ctx, agent, key)
	var refused *Error
	switch {
	case errors.As(err, &refused) && refused.Reason == NotFound:
		return nil, nil //nolint:nilnil // as above
	case err != nil:
		return nil, err
	case r.KeyHash != hash:
		return nil, Refuse(KeyReused, "idempotencyKey", "use a new key for a new request", "was already used with a different request")
	}
	return &r, nil
}

func hashOf(request any) (string, error) {
	b, err := json.Marshal(request)
	if err != nil {
		return "", fmt.Errorf("hash request: %w", err)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:]), nil
}

// managerIn finds the manager of a change. A conda environment has its own pip and R,
// so the host needs neither.
func (s *Service) managerIn(ctx context.Context, env Environment, name string) (Manager, error) {
	m, err := s.manager(ctx, "manager", name, env.Language)
	if own, missing := s.named(name); err != nil && missing == nil && env.Manager == "conda" && (name == "cran" || name == "pip" && env.Language == Python) {
		return own, nil
	}
	return m, err
}

// manager finds one by name; "": the first that knows the language and that the
// host can run.
func (s *Service) manager(ctx context.Context, field, name string, l Language) (Manager, error) {
	var reasons []string
	for _, m := range s.cfg.Managers {
		if name != "" && m.Name() != name || !slices.Contains(m.Languages(), l) {
			continue
		}
		err := m.Available(ctx)
		if err == nil {
			return m, nil
		}
		if hostprobe.Inconclusive(err) {
			return nil, fmt.Errorf("check %s: %w", m.Name(), err)
		}
		reasons = append(reasons, m.Name()+": "+err.Error())
	}
	if len(reasons) > 0 {
		return nil, Refuse(NoManager, field, "ask the runner's admin, or use another runner", "this runner cannot do it: %s", joined(reasons))
	}
	var names []string
	for _, m := range s.cfg.Managers {
		if slices.Contains(m.Languages(), l) {
			names = append(names, m.Name())
		}
	}
	return nil, Refuse(Invalid, field, "use "+joined(names), "%.40q manages no %s packages", name, l)
}

// Known tells whether an agent's idempotency key made a revision.
func (s *Service) Known(ctx context.Context, agent, key string) bool {
	if key == "" {
		return false
	}
	_, err := s.records.ByKey(ctx, agent, key)
	return err == nil
}

// Of gives a revision of an environment that the caller may use; "": its head.
func (s *Service) Of(ctx context.Context, c Caller, environment, revision string) (Environment, Revision, error) {
	if revision == "" {
		return s.Head(ctx, c, environment)
	}
	e, r, err := s.Revision(ctx, c, revision)
	if err == nil && e.ID != environment {
		err = noRevision()
	}
	return e, r, err
}

// HeadNumber gives the number of the head, and the environment's state: Ready,
// or of its first revision.
func (s *Service) HeadNumber(ctx context.Context, e Environment) (uint32, State, error) {
	if e.Head == "" {
		if s.changing(e.ID) {
			return 0, Building, nil
		}
		return 0, Failed, nil
	}
	r, err := s.records.Revision(ctx, e.Head)
	return r.Number, Ready, err
}

// Bases are the names of the environments that all agents may use, sorted.
func (s *Service) Bases() []string {
	if list := s.bases.Load(); list != nil {
		return *list
	}
	return nil
}

// changed notes that a head moved, or that an environment went.
func (s *Service) changed(ctx context.Context) {
	all, err := s.records.Environments(ctx)
	if err != nil {
		s.log.Warn("bases not listed", "err", err)
		return
	}
	names := []string{}
	for _, e := range all {
		if e.Shared && e.Head != "" {
			names = append(names, e.Name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	s.bases.Store(&names)
}

package envmgr

import (
	"context"
	"fmt"
	"regexp"
	"slices"
)

// CreateRequest asks for a new environment.
type CreateRequest struct {
	Name     string
	Language Language
	// Manager by name; "": the first that the host can run.
	Manager string
	// Base is an environment to start from; "" for an empty one.
	Base string
	// Python is the version wanted, such as "3.11"; "": the manager's choice.
	Python string
	// Lock, if set, is what to build.
	Lock *Lock
	// Shared makes it a base for all agents; for admins alone.
	Shared bool
	// Channels and IndexURL as in ChangeRequest.
	Channels []string
	IndexURL string
	Key      string

	// Later fields are omitted when empty, so stored idempotency hashes stay valid.

	// Packages and Wheels are installed in the first revision.
	Packages []string `json:",omitempty"`
	Wheels   []Wheel  `json:",omitempty"`
}

// ChangeRequest asks for another revision of an environment.
type ChangeRequest struct {
	Environment string
	// Operation is OpInstall, OpUninstall or OpRebuild.
	Operation  Operation
	Packages   []string
	Manager    string
	Channels   []string
	IndexURL   string
	Wheels     []Wheel
	SkipImport bool
	OnlyBinary bool
	Lock       *Lock
	Key        string
}

var pythonVersion = regexp.MustCompile(`^3\.[0-9]{1,2}(\.[0-9]{1,2})?$`)

// Create records a new environment and begins its first revision. One of the
// same name whose first revision failed is replaced.
func (s *Service) Create(ctx context.Context, c Caller, req CreateRequest) (Environment, Revision, error) {
	hash, err := hashOf(req)
	if err != nil {
		return Environment{}, Revision{}, err
	}
	if first, err := s.known(ctx, c.Agent, req.Key, hash); err != nil || first != nil {
		return s.first(ctx, first, err)
	}
	env, rev, err := s.newEnvironment(ctx, c, req)
	if err != nil {
		return Environment{}, Revision{}, err
	}
	rev.Key, rev.KeyHash = req.Key, hash
	if err := s.replaceFailed(ctx, env); err != nil {
		return Environment{}, Revision{}, err
	}
	return s.begin(ctx, env, rev)
}

func (s *Service) first(ctx context.Context, r *Revision, err error) (Environment, Revision, error) {
	if err != nil {
		return Environment{}, Revision{}, err
	}
	e, err := s.records.Environment(ctx, r.Environment)
	return e, *r, err
}

// newEnvironment checks the request and makes the records that it asks for.
func (s *Service) newEnvironment(ctx context.Context, c Caller, req CreateRequest) (Environment, Revision, error) {
	none := func(err error) (Environment, Revision, error) { return Environment{}, Revision{}, err }
	if err := CheckName(req.Name); err != nil {
		return none(err)
	}
	if req.Shared && !c.Admin {
		return none(Refuse(Protected, "shared", "ask an admin", "only an admin makes an environment for all agents"))
	}
	if req.Python != "" && !pythonVersion.MatchString(req.Python) {
		return none(Refuse(Invalid, "python", "give a version such as 3.11", "%.20q is not a version of Python", req.Python))
	}
	if req.Python != "" && (req.Base != "" || req.Lock != nil) {
		return none(Refuse(Invalid, "python", "leave it out", "the base or the lock says which Python it is"))
	}
	env := Environment{Agent: c.Agent, Name: req.Name, Language: req.Language, Shared: req.Shared}
	rev := Revision{Operation: OpCreate, Change: Change{Python: req.Python, Packages: req.Packages, Wheels: req.Wheels, Channels: req.Channels, IndexURL: req.IndexURL}}
	switch {
	case req.Base != "" && req.Lock != nil:
		return none(Refuse(Invalid, "base", "leave one out", "a base and a lock are both given"))
	case req.Base != "" && (req.IndexURL != "" || len(req.Channels) > 0):
		return none(Refuse(Invalid, "indexUrl", "leave index and channels out; name them when you install", "nothing is fetched to begin with a base"))
	case req.Base != "":
		base, head, err := s.Head(ctx, c, req.Base)
		if err != nil {
			return none(inField("base", err))
		}
		if req.Language != "" && req.Language != base.Language {
			return none(Refuse(Invalid, "language", "use "+string(base.Language)+", or another base", "the base is for %s", base.Language))
		}
		if req.Manager, err = goesOn(req.Manager, base.Manager); err != nil {
			return none(err)
		}
		env.Language, rev.Parent = base.Language, head.ID
	case req.Lock != nil:
		rev.Operation, rev.Change.Lock = OpRebuild, req.Lock
		if req.Language != "" && req.Language != req.Lock.Language {
			return none(Refuse(Invalid, "language", "use "+string(req.Lock.Language), "the lock is for %s", req.Lock.Language))
		}
		env.Language = req.Lock.Language
		if len(req.Lock.Layers) > 0 {
			var err error
			if req.Manager, err = goesOn(req.Manager, req.Lock.Layers[0].Manager); err != nil {
				return none(err)
			}
		}
	}
	if env.Language != Python && env.Language != R {
		return none(Refuse(Invalid, "language", "use python or r", "%.40q is not a language", env.Language))
	}
	m, err := s.manager(ctx, "manager", req.Manager, env.Language)
	if err != nil {
		return none(err)
	}
	env.Manager, rev.Manager = m.Name(), m.Name()
	if rev.Parent == "" {
		err = s.checkChange(ctx, m, &rev)
	}
	return env, rev, err
}

// replaceFailed makes room for the name of an environment that never had a revision.
func (s *Service) replaceFailed(ctx context.Context, env Environment) error {
	all, err := s.active(ctx)
	if err != nil {
		return err
	}
	own := 0
	for _, e := range all {
		if e.Agent != env.Agent {
			continue
		}
		own++
		if FoldName(e.Name) == FoldName(env.Name) && e.Head == "" && !s.changing(e.ID) {
			own--
			if err := s.records.Delete(ctx, e.ID); err != nil {
				return err
			}
		}
	}
	if own >= s.cfg.MaxEnvironments {
		return limit("name", fmt.Sprintf("%d environments of one agent (environments.per_agent)", s.cfg.MaxEnvironments), "delete one")
	}
	return nil
}

// Change records a new revision of an environment and begins to build it.
func (s *Service) Change(ctx context.Context, c Caller, req ChangeRequest) (Environment, Revision, error) {
	hash, err := hashOf(req)
	if err != nil {
		return Environment{}, Revision{}, err
	}
	if first, err := s.known(ctx, c.Agent, req.Key, hash); err != nil || first != nil {
		return s.first(ctx, first, err)
	}
	env, err := s.owned(ctx, c, req.Environment)
	if err != nil {
		return env, Revision{}, err
	}
	if env.Head == "" && !s.changing(env.ID) {
		return env, Revision{}, Refuse(NotReady, "environmentId", "create it again under the same name", "its first revision failed")
	}
	if req.Manager == "" {
		req.Manager = env.Manager
	}
	m, err := s.managerIn(ctx, env, req.Manager)
	if err != nil {
		return env, Revision{}, err
	}
	if !mayChange(m.Name(), env.Manager) {
		return env, Revision{}, Refuse(Invalid, "manager", "use "+env.Manager+", or create an environment with "+m.Name(), "%s can't change what %s made", m.Name(), env.Manager)
	}
	if req.Lock != nil {
		if err := req.Lock.fits(env); err != nil {
			return env, Revision{}, err
		}
	}
	rev := Revision{Operation: req.Operation, Manager: m.Name(), Key: req.Key, KeyHash: hash, Change: Change{Packages: req.Packages,
		Channels: req.Channels, IndexURL: req.IndexURL, Wheels: req.Wheels, SkipImport: req.SkipImport, OnlyBinary: req.OnlyBinary, Lock: req.Lock}}
	if err := s.checkChange(ctx, m, &rev); err != nil {
		return env, Revision{}, err
	}
	return s.begin(ctx, env, rev)
}

// checkChange checks what was asked for, fills in what was not, and chooses the
// sources.
func (s *Service) checkChange(ctx context.Context, m Manager, rev *Revision) error {
	c := &rev.Change
	n := len(c.Packages) + len(c.Wheels)
	needs := rev.Operation == OpInstall || rev.Operation == OpUninstall
	if needs && n == 0 {
		return Refuse(Invalid, "packages", "name at least one", "is empty")
	}
	if n > MaxPackages {
		return limit("packages", fmt.Sprintf("%d entries", MaxPackages), "use several calls")
	}
	if (rev.Operation == OpRebuild) != (c.Lock != nil) {
		return Refuse(Invalid, "lock", "give the lock file of skerry env export", "a rebuild needs a lock, and nothing else takes one")
	}
	if err := checkList("channels", c.Channels, MaxChannels); err != nil {
		return err
	}
	var err error
	if n > 0 {
		if c.Packages, err = checkPackages(m, rev.Operation, c.Packages); err != nil {
			return err
		}
	}
	if c.Lock != nil {
		if err := s.checkLock(*c.Lock); err != nil {
			return err
		}
	}
	if rev.Operation == OpUninstall {
		if c.IndexURL != "" || len(c.Channels) > 0 || len(c.Wheels) > 0 {
			return Refuse(Invalid, "indexUrl", "leave index, channels and wheels out", "nothing is fetched to uninstall")
		}
		return nil
	}
	c.Sources, err = s.sources(ctx, m, *rev)
	return err
}

// CheckPackages checks what a request names for a manager, and gives its normal form.
func (s *Service) CheckPackages(manager string, op Operation, packages []string) ([]string, error) {
	for _, m := range s.cfg.Managers {
		if m.Name() == manager {
			return checkPackages(m, op, packages)
		}
	}
	return nil, Refuse(NoManager, "manager", "use another", "this runner has no %.40q", manager)
}

func checkPackages(m Manager, op Operation, packages []string) ([]string, error) {
	if err := checkList("packages", packages, MaxPackages); err != nil {
		return nil, err
	}
	return m.Check("packages", packages, op)
}

// checkLock has each layer's manager check its packages as if an agent named them.
func (s *Service) checkLock(l Lock) error {
	for i, layer := range l.Layers {
		at := slices.IndexFunc(s.cfg.Managers, func(m Manager) bool { return m.Name() == layer.Manager })
		if at < 0 {
			return Refuse(NoManager, fmt.Sprintf("lock.layers[%d].manager", i), "use another runner", "this runner has no %s", layer.Manager)
		}
		if err := s.cfg.Managers[at].CheckLocked(fmt.Sprintf("lock.layers[%d]", i), layer.Packages); err != nil {
			return err
		}
	}
	return nil
}

// inField names the field of the request that an error of another is about.
func inField(field string, err error) error {
	if e, ok := err.(*Error); ok { //nolint:errorlint // our own, never wrapped here
		moved := *e
		moved.Field = field
		return &moved
	}
	return err
}

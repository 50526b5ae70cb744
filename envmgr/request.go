package envmgr

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"

	"skerry.internal/internal/format/depfile"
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
	// File adds packages, and provides the defaults of Name, Language and Manager.
	File       *depfile.File `json:",omitempty"`
	SkipImport bool          `json:",omitempty"`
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
	// File adds packages to an OpInstall.
	File *depfile.File `json:",omitempty"`
}

var pythonVersion = regexp.MustCompile(`^3\.[0-9]{1,2}(\.[0-9]{1,2})?$`)

// Create records a new environment and begins its first revision. One of the
// same name whose first revision failed is replaced.
func (s *Service) Create(ctx context.Context, c Caller, req CreateRequest) (Environment, Revision, error) {
	if req.asksForStarter() {
		return s.starter(ctx, c, FoldName(req.Name))
	}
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
	rev.Key, rev.KeyHash, rev.StepSettings = req.Key, hash, c.StepSettings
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

// checkCreate refuses invalid fields and fields that exclude each other.
func checkCreate(c Caller, req CreateRequest) error {
	if err := CheckName(req.Name); err != nil {
		return err
	}
	switch named := len(req.Packages)+len(req.Wheels) > 0; {
	case req.Shared && !c.Admin:
		return Refuse(Protected, "shared", "ask an admin", "only an admin makes an environment for all agents")
	case req.Python != "" && !pythonVersion.MatchString(req.Python):
		return Refuse(Invalid, "python", "give a version such as 3.11", "%.20q is not a version of Python", req.Python)
	case req.Python != "" && (req.Base != "" || req.Lock != nil):
		return Refuse(Invalid, "python", "leave it out", "the base or the lock says which Python it is")
	case req.Base != "" && req.Lock != nil:
		return Refuse(Invalid, "base", "leave one out", "a base and a lock are both given")
	case req.Lock != nil && named && req.File == nil: // a conda lock may name pip's workspace packages
		return Refuse(Invalid, "packages", "install them afterwards", "cannot be combined with a lock")
	case req.Lock != nil && req.Language != "" && req.Language != req.Lock.Language:
		return Refuse(Invalid, "language", "use "+string(req.Lock.Language), "the lock is for %s", req.Lock.Language)
	case req.Base != "" && !named && req.File == nil && (req.IndexURL != "" || len(req.Channels) > 0):
		return Refuse(Invalid, "indexUrl", "leave index and channels out; name them when you install", "nothing is fetched to begin with a base")
	}
	return nil
}

// startingPoint takes the language and manager from the base or lock, and returns the
// base's head.
func (s *Service) startingPoint(ctx context.Context, c Caller, req *CreateRequest) (parent string, err error) {
	switch {
	case req.Base != "":
		base, head, err := s.baseRevision(ctx, c, req.Base)
		if err != nil {
			return "", inField("base", err)
		}
		if req.Language = cmp.Or(req.Language, base.Language); req.Language != base.Language {
			return "", Refuse(Invalid, "language", "use "+string(base.Language)+", or another base", "the base is for %s", base.Language)
		}
		req.Manager, err = goesOn(req.Manager, base.Manager)
		return head.ID, err
	case req.Lock != nil:
		if req.Language = req.Lock.Language; len(req.Lock.Layers) > 0 {
			req.Manager, err = goesOn(req.Manager, req.Lock.Layers[0].Manager)
		}
	}
	return "", err
}

// newEnvironment checks the request and makes the records that it asks for.
func (s *Service) newEnvironment(ctx context.Context, c Caller, req CreateRequest) (env Environment, rev Revision, err error) {
	file, err := s.specsOfFile(req.File)
	change := forR(&req.Manager, req.Lock, file)
	file.annotate(&change)
	if err == nil && file != nil {
		err = s.chooseR(ctx, &req, file)
	}
	if err == nil && file != nil {
		file, err = file.fillIn(&req)
	}
	if err = cmp.Or(err, checkCreate(c, req)); err != nil {
		return env, rev, err
	}
	layered := req.Base != "" && req.Manager == "cran" // its base may be conda's
	if layered {
		req.Manager = ""
	}
	parent, err := s.startingPoint(ctx, c, &req)
	if err != nil {
		return env, rev, err
	}
	if req.Language == "" {
		return env, rev, Refuse(Invalid, "language", "use python or r", "is required unless a base or a file implies it")
	}
	if req.Language != Python && req.Language != R {
		return env, rev, Refuse(Invalid, "language", "use python or r", "%.40q is not a language", req.Language)
	}
	m, err := s.manager(ctx, "manager", req.Manager, req.Language)
	if err != nil {
		return env, rev, err
	}
	env = Environment{Agent: c.Agent, Name: req.Name, Language: req.Language, Manager: m.Name(), Shared: req.Shared}
	change.Python, change.Packages, change.Wheels, change.Lock = req.Python, req.Packages, req.Wheels, req.Lock
	change.Channels, change.IndexURL, change.SkipImport = req.Channels, req.IndexURL, req.SkipImport
	rev = Revision{Operation: OpCreate, Manager: m.Name(), Parent: parent, Change: change}
	switch {
	case req.Lock != nil:
		rev.Operation = OpRebuild
	case parent != "" && len(req.Packages)+len(req.Wheels) == 0 && file == nil:
		return env, rev, nil
	case parent != "":
		rev.Operation = OpInstall
	}
	if layered {
		if m, err = s.managerIn(ctx, env, "cran"); err != nil {
			return env, rev, err
		}
		rev.Manager = m.Name()
	}
	err = s.checkChange(ctx, env, m, &rev, file)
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
	building := s.changing(req.Environment) // read first: a build sets the head before it ends
	env, err := s.owned(ctx, c, req.Environment)
	if err != nil {
		return env, Revision{}, err
	}
	if env.Head == "" && !building {
		return env, Revision{}, s.notBuilt(ctx, env)
	}
	file, err := s.specsOfFile(req.File)
	if err != nil {
		return env, Revision{}, err
	}
	change := forR(&req.Manager, req.Lock, file)
	file.annotate(&change)
	m, err := s.managerIn(ctx, env, cmp.Or(req.Manager, s.defaultManager(ctx, env, req)))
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
	change.Packages, change.Wheels, change.Lock = req.Packages, req.Wheels, req.Lock
	change.Channels, change.IndexURL, change.SkipImport, change.OnlyBinary = req.Channels, req.IndexURL, req.SkipImport, req.OnlyBinary
	rev := Revision{Operation: req.Operation, Manager: m.Name(), Key: req.Key, KeyHash: hash, Change: change, StepSettings: c.StepSettings}
	if err := s.checkChange(ctx, env, m, &rev, file); err != nil {
		return env, Revision{}, err
	}
	return s.begin(ctx, env, rev)
}

// checkChange checks what was asked for, fills in what was not, and chooses the
// sources. file may be nil.
func (s *Service) checkChange(ctx context.Context, env Environment, m Manager, rev *Revision, file *fileSpecs) error {
	c := &rev.Change
	if file == nil {
		file = &fileSpecs{}
	}
	c.Variables = file.Variables
	forPip := len(file.Pip)
	for _, w := range c.Wheels {
		if !w.Links {
			forPip++
		}
	}
	if file.Path == depfile.PackageList && forPip == 0 && specLayer(m.Name()) != "pip" {
		return Refuse(Invalid, "packages", "remove them, or install Python packages with manager pip", "has options of pip, but the packages are for %s", m.Name())
	}
	if (rev.Operation == OpInstall || rev.Operation == OpUninstall) && len(c.Packages)+forPip+len(file.Conda)+len(file.cran) == 0 {
		if file.Path != "" {
			return Refuse(Invalid, file.Path, "name at least one", "lists no packages")
		}
		return Refuse(Invalid, "packages", "name at least one", "is empty")
	}
	if err := cmp.Or(s.checkFields(m, rev), file.fits(env, m.Name())); err != nil || rev.Operation == OpUninstall {
		return err
	}
	if err := s.requirePython(ctx, env, m, rev, file.RequiresPython); err != nil {
		return err
	}
	if m.Name() == "conda" {
		return s.splitLayers(ctx, env, m, rev, file)
	}
	return s.completeLayer(ctx, m, c, file)
}

// checkFields checks the part of a change that does not come from a file.
func (s *Service) checkFields(m Manager, rev *Revision) error {
	c := &rev.Change
	n := len(c.Packages) + len(c.Wheels)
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
	if rev.Operation == OpUninstall && (c.IndexURL != "" || len(c.Channels) > 0 || len(c.Wheels) > 0) {
		return Refuse(Invalid, "indexUrl", "leave index, channels and wheels out", "nothing is fetched to uninstall")
	}
	return nil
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

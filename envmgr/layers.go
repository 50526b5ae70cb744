package envmgr

import (
	"cmp"
	"context"
	"slices"
)

// mayChange tells whether a manager can change what another made. pip and uv do the
// same. They and cran also work above conda's packages; else each keeps to its own.
func mayChange(manager, made string) bool {
	python := []string{"pip", "uv"}
	return manager == made || manager == "cran" && made == "conda" || slices.Contains(python, manager) && (made == "conda" || slices.Contains(python, made))
}

// fits refuses a lock that is not for an environment of this kind: its manager would
// leave out what it doesn't know, and make an empty one.
func (l Lock) fits(env Environment) error {
	const remedy = "create an environment with this lock"
	if l.Language != env.Language {
		return Refuse(Invalid, "lock.language", remedy, "the lock is for %s, the environment for %s", l.Language, env.Language)
	}
	if len(l.Layers) == 0 {
		return nil
	}
	// What uv installed is pip's in a lock.
	if lowest := l.Layers[0].Manager; lowest != env.Manager && (lowest != "pip" || env.Manager != "uv") {
		return Refuse(Invalid, "lock.layers[0].manager", remedy, "the lock begins with packages of %s, and %s made the environment", lowest, env.Manager)
	}
	return nil
}

// goesOn gives the manager of an environment that begins with what another made:
// the one asked for if it can be, "" for the same.
func goesOn(asked, made string) (string, error) {
	switch {
	case asked == "":
		return made, nil
	case asked == made || made != "conda" && mayChange(asked, made):
		return asked, nil
	}
	return "", Refuse(Invalid, "manager", "leave it out", "%.40q cannot build on the packages of %s", asked, made)
}

func (s *Service) named(manager string) (Manager, error) {
	at := slices.IndexFunc(s.cfg.Managers, func(m Manager) bool { return m.Name() == manager })
	if at < 0 {
		return nil, fail("", NoManager, "use another runner", "this runner has no %s any more", manager)
	}
	return s.cfg.Managers[at], nil
}

// above are the managers of a lock's layers that lie above the first, for a rebuild.
func (s *Service) above(rev Revision) ([]Manager, error) {
	if rev.Change.Lock == nil || len(rev.Change.Lock.Layers) < 2 {
		return nil, nil
	}
	var all []Manager
	for _, layer := range rev.Change.Lock.Layers[1:] {
		if !mayChange(layer.Manager, rev.Manager) {
			return nil, Refuse(Invalid, "lock.layers", "give a file that skerry env export wrote", "%s cannot be layered on %s", layer.Manager, rev.Manager)
		}
		m, err := s.named(layer.Manager)
		if err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}

// sources are those of a change's manager, and for a lock of layers those of all:
// each is told of the request what is its own.
func (s *Service) sources(ctx context.Context, m Manager, rev Revision) (Sources, error) {
	above, err := s.above(rev)
	if err != nil || len(above) == 0 {
		if err == nil {
			return m.Sources(ctx, rev.Change)
		}
		return Sources{}, err
	}
	own := rev.Change
	own.IndexURL = ""
	all, err := m.Sources(ctx, own)
	if err != nil {
		return all, err
	}
	for _, other := range above {
		own = rev.Change
		if own.Channels = nil; other.Name() == "cran" {
			own.IndexURL = ""
		}
		more, err := other.Sources(ctx, own)
		if err != nil {
			return all, err
		}
		if other.Name() == "cran" {
			all.Repositories, all.Bioconductor = more.Repositories, more.Bioconductor
		} else {
			all.Index, all.ExtraIndexes, all.FindLinks = more.Index, more.ExtraIndexes, more.FindLinks
		}
		all.addHosts(more)
	}
	return all, nil
}

func (s *Sources) addHosts(more Sources) {
	union := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))) }
	s.Hosts, s.SiteHosts = union(s.Hosts, more.Hosts), union(s.SiteHosts, more.SiteHosts)
}

// completeLayer adds the file's part for m to a change, and chooses the sources.
func (s *Service) completeLayer(ctx context.Context, m Manager, c *Change, file *fileSpecs) (err error) {
	if err := file.addTo(ctx, m, c); err != nil {
		return err
	}
	if c.Sources, err = s.sources(ctx, m, Revision{Manager: m.Name(), Change: *c}); err != nil || specLayer(m.Name()) != "pip" {
		return err
	}
	return file.addExtraIndexes(ctx, m, &c.Sources)
}

// splitLayers gives pip and cran their parts of a conda change. One of them gets all
// of it if nothing else has work.
func (s *Service) splitLayers(ctx context.Context, env Environment, conda Manager, rev *Revision, file *fileSpecs) error {
	c := &rev.Change
	forPip, forCRAN := env.Language == Python && len(c.Wheels)+len(file.Pip) > 0, len(file.cran) > 0
	pip, noPip := s.named("pip")
	cran, noCRAN := s.named("cran")
	if forPip && noPip != nil || forCRAN && noCRAN != nil {
		return Refuse(NoManager, "manager", "use another runner", "%v", cmp.Or(noPip, noCRAN))
	}
	if rev.Operation == OpInstall && len(c.Packages)+len(file.Conda) == 0 && forPip != forCRAN {
		only := pip
		if forCRAN {
			only = cran
		}
		rev.Manager = only.Name()
		return s.completeLayer(ctx, only, c, file)
	}
	if forPip {
		c.Pip = &Change{Wheels: c.Wheels, IndexURL: c.IndexURL, SkipImport: c.SkipImport, OnlyBinary: c.OnlyBinary}
		c.Wheels, c.IndexURL = nil, ""
	}
	if forCRAN {
		c.CRAN = &Change{R: c.R, Bioconductor: c.Bioconductor, BioconductorReleases: c.BioconductorReleases, SkipImport: c.SkipImport}
	}
	if err := requireCondaR(conda, rev); err != nil {
		return err
	}
	if err := s.completeLayer(ctx, conda, c, file); err != nil {
		return err
	}
	if forPip {
		if err := s.completeLayer(ctx, pip, c.Pip, file); err != nil {
			return err
		}
		c.Sources.addHosts(c.Pip.Sources)
	}
	if forCRAN {
		if err := s.completeLayer(ctx, cran, c.CRAN, file); err != nil {
			return err
		}
		c.Sources.addHosts(c.CRAN.Sources)
	}
	if forCRAN && file.aboveConda != nil { // as a lock, so that later changes may move the versions
		c.CRAN.Packages, c.CRAN.Lock = nil, file.aboveConda
	}
	return nil
}

// parts returns a revision as each of its managers sees it, the lowest layer first.
func (s *Service) parts(rev Revision) ([]Revision, error) {
	above, err := s.above(rev)
	all := []Revision{rev}
	add := func(manager string, op Operation, c Change) {
		part := rev
		part.Manager, part.Operation, part.Change = manager, op, c
		all = append(all, part)
	}
	for _, m := range above {
		add(m.Name(), rev.Operation, rev.Change)
	}
	if c := rev.Change.CRAN; c != nil {
		add("cran", OpInstall, *c)
	}
	if c := rev.Change.Pip; c != nil {
		add("pip", OpInstall, *c)
	}
	return all, err
}

// plan gives the steps of a change, one layer's after the other's.
func (s *Service) plan(ctx context.Context, env Environment, rev Revision, parent *Revision) ([]Step, error) {
	parts, err := s.parts(rev)
	if err != nil {
		return nil, err
	}
	var steps []Step
	for i, part := range parts {
		m, err := s.named(part.Manager)
		if err != nil {
			return nil, err
		}
		more, err := m.Plan(ctx, env, part, parent)
		if err != nil {
			return nil, err
		}
		for _, step := range more {
			if step.layer = specLayer(m.Name()); i > 0 {
				step.Name += "-" + m.Name()
			}
			steps = append(steps, step)
		}
	}
	return steps, nil
}

// listedBy returns the packages after a step of a layer. cran's steps list only its
// own packages, pip's all others, and conda's all.
func listedBy(layer string, listed, before []Package) []Package {
	unlisted := slices.DeleteFunc(slices.Clone(before), func(p Package) bool {
		return layer == "conda" || (p.Manager == "cran") == (layer == "cran")
	})
	return append(unlisted, listed...)
}

// defaultManager is the environment's manager, or pip or cran to uninstall only
// packages that it installed on top of conda.
func (s *Service) defaultManager(ctx context.Context, env Environment, req ChangeRequest) string {
	if req.Operation != OpUninstall || env.Manager != "conda" || len(req.Packages) == 0 || len(req.Packages) > MaxPackages {
		return env.Manager
	}
	head, _ := s.records.Revision(ctx, env.Head) // without a head, no package matches
	has := func(manager, name string) bool {
		if manager == "pip" {
			name = pipSpecName(name)
		}
		return slices.ContainsFunc(head.Packages, func(p Package) bool { return p.Manager == manager && p.Name == name })
	}
	for _, layer := range []string{"pip", "cran"} {
		if !slices.ContainsFunc(req.Packages, func(name string) bool { return !has(layer, name) || has("conda", name) }) {
			return layer
		}
	}
	return env.Manager
}

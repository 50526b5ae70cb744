package envmgr

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/format/depfile"
)

// maxFileEntry leaves space for the hashes of all wheels of a release.
const maxFileEntry = 128 << 10

// fileLock returns the checked lock that a file amounts to, or nil if it lists specs.
func (s *Service) fileLock(f *depfile.File) (*Lock, error) {
	if f.Lock != nil {
		l, err := ParseLock(f.Lock)
		if err == nil {
			err = s.checkLock(*l)
		}
		return l, inField(f.Path, err)
	}
	if len(f.Pinned) == 0 {
		return nil, nil //nolint:nilnil // it is not a lock
	}
	layer := Layer{Manager: f.Manager}
	for _, pin := range f.Pinned {
		p := Package{Manager: f.Manager, Name: pin.Name, Version: pin.Version, Build: pin.Build, URL: pin.URL, SHA256: pin.SHA256, MD5: pin.MD5, Requested: true}
		if err := s.checkLock(Lock{Layers: []Layer{{f.Manager, []Package{p}}}}); err != nil {
			return nil, inField(pin.At, err)
		}
		layer.Packages = append(layer.Packages, p)
	}
	return &Lock{Format: LockFormat, Language: Language(f.Language), Layers: []Layer{layer}, Variables: f.Variables}, nil
}

// fileSpecs is a dependency file in which locked packages are exact specs.
type fileSpecs struct {
	depfile.File
	cran []depfile.Entry
	// lock is set if the file can also be built without solving.
	lock *Lock
	// aboveConda replaces lock if conda must first provide R.
	aboveConda *Lock
}

// specsOfFile prepares a file for a change. It returns nil for nil.
func (s *Service) specsOfFile(file *depfile.File) (*fileSpecs, error) {
	if file == nil {
		return nil, nil //nolint:nilnil // the request has no file
	}
	if len(file.Conda)+len(file.Pip)+len(file.Constraints)+len(file.Pinned) > MaxLockPackages {
		return nil, limit(file.Path, fmt.Sprintf("%d packages", MaxLockPackages), "use several environments")
	}
	if len(file.Channels) > MaxChannels || len(file.ExtraIndexes) > MaxChannels {
		return nil, limit(file.Path, fmt.Sprintf("%d channels or indexes", MaxChannels), "remove some")
	}
	if err := checkVariables(file.Path, file.Variables); err != nil {
		return nil, err
	}
	lock, err := s.fileLock(file)
	f := &fileSpecs{File: *file, lock: lock}
	if err != nil || lock == nil {
		return f, err
	}
	f.Language, f.Variables = string(lock.Language), lock.Variables
	for _, layer := range lock.Layers {
		f.Manager = cmp.Or(f.Manager, layer.Manager)
		for _, p := range layer.Packages {
			switch layer.Manager {
			case "conda":
				f.Conda = append(f.Conda, depfile.Entry{Text: s.exactCondaSpec(p), At: f.Path})
			case "cran":
				f.cran = append(f.cran, depfile.Entry{Text: p.Name + "==" + p.Version + hashSuffix(p), At: f.Path})
			default:
				f.Pip = append(f.Pip, depfile.Entry{Text: strings.TrimSpace(requirementOf(p)+" "+p.Options) + hashSuffix(p), At: f.Path})
			}
		}
	}
	return f, nil
}

// annotate gives a change what the file says besides its packages. f may be nil.
func (f *fileSpecs) annotate(c *Change) {
	if f != nil {
		c.Activation, c.OtherSystem = f.Activation, f.OtherSystem
	}
}

func hashSuffix(p Package) string {
	if p.SHA256 == "" {
		return ""
	}
	return " --hash=sha256:" + p.SHA256
}

// exactCondaSpec prefers the channel's name, which selects this runner's mirror.
func (s *Service) exactCondaSpec(p Package) string {
	spec := "::" + p.Name + "==" + p.Version + "[build=" + p.Build
	if p.SHA256 != "" {
		spec += ",sha256=" + p.SHA256
	} else if p.MD5 != "" {
		spec += ",md5=" + p.MD5
	}
	spec += "]"
	byName := path.Base(channelURL(p)) + spec
	if _, err := s.CheckPackages("conda", OpInstall, []string{byName}); err == nil {
		return byName
	}
	return channelURL(p) + spec
}

// fillIn sets what the file implies for a new environment. It returns the file, or
// nil if the request now has all of it as a lock.
func (f *fileSpecs) fillIn(req *CreateRequest) (*fileSpecs, error) {
	if req.Lock != nil && f.Path == depfile.PackageList {
		return nil, Refuse(Invalid, "packages", "give the lock as the file", "options cannot be combined with a lock")
	}
	if req.Lock != nil {
		return nil, Refuse(Invalid, "file", "leave one out", "a file and a lock are both given")
	}
	if req.Name = cmp.Or(req.Name, f.Name); req.Name == "" && f.Path != depfile.PackageList {
		return nil, Refuse(Invalid, "name", "give a name", "is empty, and %s has none", f.Path)
	}
	if req.Base != "" {
		return f, nil
	}
	req.Language = cmp.Or(req.Language, Language(f.Language))
	condaLock := f.lock != nil && f.Manager == "conda" && f.Lock == nil
	if condaLock && !f.pinsInterpreter(req.Language) { // a solve adds it to the exact specs
		f.lock, condaLock = nil, false
	}
	if condaLock { // it may have both languages
		f.lock.Language = req.Language
	}
	if condaLock && len(req.Packages) == 0 && len(f.Pip)+len(req.Wheels) > 0 {
		req.Lock, f.Conda = f.lock, nil // pip's packages follow in the same revision
		return f, nil
	}
	if f.lock != nil && len(req.Packages)+len(req.Wheels)+len(f.Options)+len(f.FindLinks) == 0 {
		req.Lock = f.lock
		return nil, nil //nolint:nilnil // see above
	}
	if f.Manager != "pip" {
		req.Manager = cmp.Or(req.Manager, f.Manager)
	}
	return f, nil
}

func (f *fileSpecs) pinsInterpreter(l Language) bool {
	name := map[Language]string{Python: "python", R: "r-base"}[l]
	return slices.ContainsFunc(f.Pinned, func(p depfile.Pinned) bool { return p.Name == name })
}

// fits refuses a file whose packages the manager cannot install in env.
func (f *fileSpecs) fits(env Environment, manager string) error {
	const remedy = "create an environment from the file, without a base, language or manager"
	switch {
	case len(f.Conda) > 0 && manager != "conda", len(f.cran) > 0 && manager != "cran" && manager != "conda":
		return Refuse(Invalid, f.Path, remedy, "lists %s packages, which %s cannot install", f.Manager, manager)
	case len(f.Pip)+len(f.Local) > 0 && env.Language != Python:
		return Refuse(Invalid, f.Path, remedy, "lists pip packages, but the environment is for R")
	}
	return nil
}

// frozen reports that the file pins every package. It then lists indirect
// dependencies too, and not all of those can be imported on their own.
func (f *fileSpecs) frozen() bool {
	loose := func(e depfile.Entry) bool {
		spec, _, _ := strings.Cut(e.Text, ";")
		return strings.Count(spec, "=") < 2 && !strings.Contains(spec, "git+") || strings.ContainsAny(spec, "<>*")
	}
	all := slices.Concat(f.Conda, f.Pip, f.cran)
	return len(all) > 0 && !slices.ContainsFunc(all, loose)
}

// checkEntries appends the normal form of each entry to list.
func checkEntries(m Manager, list []string, entries []depfile.Entry) ([]string, error) {
	list = slices.Clip(list)
	for _, e := range entries {
		spec, _, _ := strings.Cut(e.Text, " --hash=")
		if err := cmp.Or(CheckText("", e.Text, maxFileEntry), checkList("", []string{spec}, 1)); err != nil {
			return nil, inField(e.At, err)
		}
		normal, err := m.Check("", []string{e.Text}, OpInstall)
		if err != nil {
			return nil, inField(e.At, err)
		}
		list = append(list, normal...)
	}
	return list, nil
}

// addTo adds the packages and sources that are for m. Those of the request win.
func (f *fileSpecs) addTo(ctx context.Context, m Manager, c *Change) (err error) {
	c.SkipImport = c.SkipImport || len(c.Packages) == 0 && f.frozen()
	switch m.Name() {
	case "conda":
		if c.Packages, err = checkEntries(m, c.Packages, f.Conda); err != nil || len(c.Channels) > 0 {
			return err
		}
		for _, e := range f.Channels {
			if _, err := m.Sources(ctx, Change{Channels: []string{e.Text}}); err != nil {
				return inField(e.At, err)
			}
			c.Channels = append(c.Channels, e.Text)
		}
		return nil
	case "cran":
		c.Packages, err = checkEntries(m, c.Packages, f.cran)
		return err
	}
	c.URLs = f.URLs
	if c.Options = slices.Clip(f.Options); f.OnlyBinary {
		c.Options = append(c.Options, "--only-binary=:all:")
	}
	if settings := slices.DeleteFunc(slices.Clone(f.Options), func(o string) bool { return !strings.HasPrefix(o, "--config-settings") }); len(settings) > 0 {
		if err := CheckText("--config-settings", strings.Join(settings, " "), MaxSpec); err != nil {
			return err
		}
	}
	for _, link := range f.FindLinks {
		if _, err := m.Sources(ctx, Change{FindLinks: []string{link.Text}, IndexURL: c.IndexURL}); err != nil {
			return inField(link.At, err)
		}
		c.FindLinks = append(c.FindLinks, link.Text)
	}
	if c.Packages, err = checkEntries(m, c.Packages, f.Pip); err != nil {
		return err
	}
	if c.Constraints, err = checkEntries(m, nil, f.Constraints); err != nil {
		return err
	}
	if c.IndexURL == "" && f.Index.Text != "" {
		c.IndexURL, _, err = indexSources(ctx, m, f.Index)
	}
	return err
}

// indexSources checks an index of a file. url is empty for the runner's default,
// which tools write out and which needs no permission.
func indexSources(ctx context.Context, m Manager, e depfile.Entry) (url string, s Sources, err error) {
	if s, err = m.Sources(ctx, Change{}); err == nil && strings.TrimSuffix(s.Index, "/") == strings.TrimSuffix(e.Text, "/") {
		return "", s, nil
	}
	s, err = m.Sources(ctx, Change{IndexURL: e.Text})
	return e.Text, s, inField(e.At, err)
}

// addExtraIndexes extends pip's sources.
func (f *fileSpecs) addExtraIndexes(ctx context.Context, m Manager, to *Sources) error {
	for _, e := range f.ExtraIndexes {
		_, more, err := indexSources(ctx, m, e)
		if err != nil {
			return err
		}
		to.ExtraIndexes = append(slices.Clip(to.ExtraIndexes), more.Index)
		to.addHosts(more)
	}
	for _, index := range f.LockIndexes {
		location, more, err := indexSources(ctx, m, index.Entry)
		known := func(other string) bool { return strings.TrimSuffix(other, "/") == strings.TrimSuffix(location, "/") }
		if err != nil || location == "" || known(to.Index) || slices.ContainsFunc(to.ExtraIndexes, known) {
			continue // the hashes select the same files from the other sources
		}
		if index.Needed || isSiteHost(more, location) { // any other may be a mirror that the runner cannot reach
			to.ExtraIndexes = append(slices.Clip(to.ExtraIndexes), more.Index)
			to.addHosts(more)
		}
	}
	return nil
}

func isSiteHost(s Sources, location string) bool {
	u, err := url.Parse(location)
	return err == nil && slices.ContainsFunc(s.SiteHosts, func(host string) bool { return strings.HasPrefix(host, u.Hostname()+":") })
}

package depfile

import (
	"cmp"
	"slices"
	"strings"
)

// poetryLock is poetry.lock. Since version 2.1, each package has its groups and markers.
// An earlier lock is a graph whose roots are in pyproject.toml.
type poetryLock struct {
	Package  []*poetryPackage
	Extras   map[string][]string
	Metadata struct {
		Version string `toml:"lock-version"`
		Python  string `toml:"python-versions"`
		// Files has those of each package before version 2.0.
		Files map[string][]poetryFile
	}
}

type poetryPackage struct {
	Name, Version string
	Python        string `toml:"python-versions"`
	Develop       bool
	Groups        []string
	// Markers is a marker, or a table with one for each group.
	Markers      any
	Files        []poetryFile
	Dependencies map[string]any
	Extras       map[string][]string
	Source       struct {
		Type, URL, Reference, Subdirectory string
		Commit                             string `toml:"resolved_reference"`
	}

	at string
}

type poetryFile struct{ File, Hash string }

// poetryProject is the pyproject.toml beside a lock.
type poetryProject struct {
	Project struct{ Name string }
	Groups  map[string]any `toml:"dependency-groups"`
	Tool    struct {
		Poetry struct {
			Name         string
			PackageMode  *bool `toml:"package-mode"`
			Dependencies map[string]any
			Dev          map[string]any `toml:"dev-dependencies"`
			Group        map[string]struct {
				Optional     bool
				Dependencies map[string]any
			}
		}
	}
}

const poetryRemedy = "write the lock again with poetry lock"

// poetryLockReader reads poetry.lock.
type poetryLockReader struct {
	file   *File
	choice *chooser
	locked *lockWriter
	beside *neighbors
	source tomlSource
}

// poetrySelection is the part of a lock to install. Its names are normalized.
type poetrySelection struct{ groups, extras map[string]bool }

// scope makes the chosen extras the values of "extra".
func (s poetrySelection) scope(starts []python) scope {
	return scope{starts, func(name string) ranges {
		if s.extras[normalKey(name)] {
			return everywhere
		}
		return ranges{}
	}}
}

// read selects what "poetry install" does.
func (r *poetryLockReader) read(text string) error {
	lock, err := r.decode(text)
	if err != nil {
		return err
	}
	project, err := r.project(lock)
	if err != nil {
		return err
	}
	selection, err := r.selection(lock, project)
	if err != nil {
		return err
	}
	at := r.source.atOffset(text, max(0, strings.LastIndex(text, "python-versions")))
	supported, err := pythonMarker(at, lock.Metadata.Python)
	if err != nil {
		return err
	}
	if err := r.locked.requireSupport(at, []string{supported}); err != nil {
		return err
	}
	m := newMarkers(r.locked.budget)
	var installed map[*poetryPackage]ranges
	if lock.hasMarkers() {
		installed, err = lock.marked(m, selection)
	} else {
		installed, err = newPoetryGraph(r.file, m, selection).solve(lock, project, Entry{supported, at})
	}
	if err != nil {
		return err
	}
	r.file.addOption(Option{Name: "--no-deps"}) // as in Poetry, the lock decides
	if err := r.addPackages(lock, m.starts(), installed); err != nil {
		return err
	}
	return r.addProject(project)
}

func (r *poetryLockReader) decode(text string) (*poetryLock, error) {
	lock := &poetryLock{}
	if err := r.source.decodeTOML(text, lock); err != nil {
		return nil, err
	}
	if version := lock.Metadata.Version; version != "1.1" && !strings.HasPrefix(version, "2.") {
		return nil, refuse(r.file.Path, "write the lock again with Poetry 1.1 or newer, or give the output of: poetry export", "version %.20q of poetry.lock is not supported", cmp.Or(version, "1.0"))
	}
	if len(lock.Package) > maxLines {
		return nil, tooManyLines(r.file.Path)
	}
	files := map[string][]poetryFile{}
	for name, list := range lock.Metadata.Files {
		files[normalKey(name)] = list
	}
	tables := r.source.find(text, uvPackageTable())
	for i, pkg := range lock.Package {
		pkg.at = r.file.Path
		if len(tables) == len(lock.Package) {
			pkg.at = tables[i].At
		}
		if len(pkg.Name)+len(pkg.Version) > maxName || !plainWord.MatchString(pkg.Name) {
			return nil, refuse(pkg.at, poetryRemedy, "%.80q %.80q is not a package with its version", pkg.Name, pkg.Version)
		}
		if pkg.Files == nil {
			pkg.Files = files[normalKey(pkg.Name)]
		}
	}
	return lock, nil
}

func (l *poetryLock) hasMarkers() bool {
	return l.Metadata.Version != "1.1" && l.Metadata.Version != "2.0"
}

// project returns the manifest, or nil if the lock can do without it.
func (r *poetryLockReader) project(lock *poetryLock) (*poetryProject, error) {
	project := &poetryProject{}
	found, err := r.beside.decode("pyproject.toml", project)
	switch {
	case err != nil:
		return nil, err
	case !lock.hasMarkers() && (!found || project.Tool.Poetry.Dependencies == nil):
		return nil, refuse(r.file.Path, "put the project's pyproject.toml beside it, or write the lock again with Poetry 2",
			"is from Poetry 1, so only [tool.poetry.dependencies] says which of its packages to install")
	case !found:
		r.file.warn(r.file.Path, "pyproject.toml is not beside it, so the project itself is not installed, and no group is taken as optional")
		return nil, nil //nolint:nilnil // see above
	}
	r.file.Name = cmp.Or(project.Project.Name, project.Tool.Poetry.Name)
	return project, nil
}

func (r *poetryLockReader) selection(lock *poetryLock, project *poetryProject) (poetrySelection, error) {
	optional := optionalGroups(lock, project)
	extras, err := r.choice.chosenOf(optExtra, keys(lock.Extras))
	if err != nil {
		return poetrySelection{}, err
	}
	groups, err := r.choice.chosenOf(optGroup, keys(optional))
	if err != nil {
		return poetrySelection{}, err
	}
	s := poetrySelection{groups: setOf(append(groups, "main")), extras: setOf(extras)}
	if !r.choice.flag(optNoDefaultGroups) {
		for name, isOptional := range optional {
			s.groups[name] = s.groups[name] || !isOptional
		}
	}
	return s, nil
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

// optionalGroups reports for each group whether it is installed only on request.
func optionalGroups(lock *poetryLock, project *poetryProject) map[string]bool {
	optional := map[string]bool{"main": false}
	for _, pkg := range lock.Package {
		for _, name := range pkg.Groups {
			optional[normalKey(name)] = false
		}
	}
	if project == nil {
		return optional
	}
	if project.Tool.Poetry.Dev != nil {
		optional["dev"] = false
	}
	for name := range project.Groups {
		optional[normalKey(name)] = false
	}
	for name, group := range project.Tool.Poetry.Group {
		optional[normalKey(name)] = group.Optional
	}
	return optional
}

// marked returns the ranges in which each package is installed, from its own groups and markers.
func (l *poetryLock) marked(m *markers, s poetrySelection) (map[*poetryPackage]ranges, error) {
	conditions := map[*poetryPackage][]condition{}
	for _, pkg := range l.Package {
		if len(pkg.Groups) == 0 {
			return nil, refuse(pkg.at, poetryRemedy, "%.80q has no groups", pkg.Name)
		}
		for _, group := range pkg.Groups {
			if !s.groups[normalKey(group)] {
				continue
			}
			marker := textOr(pkg.Markers, group)
			if err := m.budget.spend(len(marker)); err != nil {
				return nil, err
			}
			c, err := m.parse(pkg.at, withoutConstants(marker))
			if err != nil {
				return nil, err
			}
			conditions[pkg] = append(conditions[pkg], c)
		}
	}
	installed, in := map[*poetryPackage]ranges{}, s.scope(m.starts())
	for pkg, list := range conditions {
		installed[pkg] = either(list)(in).and(allRanges(in.starts))
	}
	return installed, nil
}

func (r *poetryLockReader) addPackages(lock *poetryLock, starts []python, installed map[*poetryPackage]ranges) error {
	for _, pkg := range lock.Package {
		if installed[pkg].empty() {
			continue
		}
		if err := r.locked.budget.spend(poetryFilesCost(pkg.Files)); err != nil { // versions may share their list
			return err
		}
		if err := r.addPackage(pkg, prefixed(" ; ", versionMarker(starts, installed[pkg]))); err != nil {
			return err
		}
	}
	return nil
}

func poetryFilesCost(files []poetryFile) (units int) {
	for _, f := range files {
		units += 1 + len(f.File) + len(f.Hash)
	}
	return units
}

func (r *poetryLockReader) addPackage(pkg *poetryPackage, marker string) error {
	s := pkg.Source
	subdirectory := prefixed("#subdirectory=", s.Subdirectory)
	switch s.Type {
	case "", "legacy":
		return r.locked.addRelease(pkg.release(), marker, "", pkg.at)
	case "directory":
		return r.locked.lockedLocal(s.URL, marker, "", pkg.Develop, pkg.at)
	case "file":
		return r.locked.lockedLocal(s.URL, marker, r.archiveHash(pkg), false, pkg.at)
	case "url":
		r.file.Pip = append(r.file.Pip, Entry{pkg.Name + " @ " + s.URL + subdirectory + marker + r.archiveHash(pkg), pkg.at})
	case "git":
		r.file.Pip = append(r.file.Pip, Entry{pkg.Name + " @ git+" + strings.TrimPrefix(s.URL, "git+") + prefixed("@", cmp.Or(s.Commit, s.Reference)) + subdirectory + marker, pkg.at})
	default:
		return refuse(pkg.at, "give the output of: poetry export", "%.80q has the unknown kind of source %.40q", pkg.Name, s.Type)
	}
	return nil
}

// release has only the files of the package's version. Before version 2.0, all versions share a list.
func (pkg *poetryPackage) release() release {
	own := slices.DeleteFunc(slices.Clone(pkg.Files), func(f poetryFile) bool {
		m := releaseName.FindStringSubmatch(f.File)
		return m != nil && m[2]+m[4] != pkg.Version
	})
	if len(own) == 0 { // their names spell the version in another way
		own = pkg.Files
	}
	r := release{name: pkg.Name, version: pkg.Version, index: pkg.Source.URL}
	for _, f := range own {
		r.files = append(r.files, releaseFile{name: f.File, hash: f.Hash})
	}
	return r
}

// archiveHash returns the option for the hash of the file that the source names, if the lock has one.
func (r *poetryLockReader) archiveHash(pkg *poetryPackage) string {
	name := releaseFile{url: pkg.Source.URL}.fileName()
	for _, f := range pkg.Files {
		if f.File == name || len(pkg.Files) == 1 {
			return r.locked.lockedHash(f.Hash, pkg.at)
		}
	}
	return ""
}

func (r *poetryLockReader) addProject(project *poetryProject) error {
	r.choice.flag(optNoLocal)
	if project == nil {
		return nil
	}
	if mode := project.Tool.Poetry.PackageMode; mode != nil && !*mode {
		return nil
	}
	return r.locked.lockedLocal(".", "", "", true, r.file.Path)
}

package depfile

import (
	"cmp"
	"regexp"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// uvLock is uv.lock. It is a graph for all platforms, extras and groups.
type uvLock struct {
	Version        int
	RequiresPython string   `toml:"requires-python"`
	Supported      []string `toml:"supported-markers"`
	Conflicts      [][]struct{ Package, Extra, Group string }
	Manifest       struct {
		Members []string
		// Requirements and Groups are those of a script, or of a workspace root that is not a project.
		Requirements        []uvRequirement
		Groups              map[string][]uvRequirement `toml:"dependency-groups"`
		Overrides, Excludes []any
		Metadata            []any `toml:"dependency-metadata"`
	}
	Package []*uvPackage
	// Distribution is the name of Package before uv 0.3.
	Distribution []any
}

type uvRequirement struct {
	Name, Marker string
	Extras       []string
}

type uvPackage struct {
	Name, Version string
	Source        uvSource
	Forks         []string `toml:"resolution-markers"`
	Dependencies  []*uvEdge
	Extras        map[string][]*uvEdge `toml:"optional-dependencies"`
	Groups        map[string][]*uvEdge `toml:"dev-dependencies"`
	Metadata      struct {
		// These also have the extras and groups without packages.
		Extras []string       `toml:"provides-extras"`
		Groups map[string]any `toml:"requires-dev"`
	}
	Sdist  *uvFile
	Wheels []uvFile

	at string
}

type uvSource struct{ Registry, Git, URL, Subdirectory, Path, Directory, Editable, Virtual string }

type uvFile struct{ URL, Path, Filename, Hash string }

// uvEdge is a dependency. It has a version and a source if the name is ambiguous.
type uvEdge struct {
	Name, Version, Marker string
	Source                uvSource
	Extra                 []string

	to    *uvPackage
	holds condition
	// cost is the work of evaluating holds.
	cost int
}

const uvExportRemedy = "give the output of: uv export --format pylock.toml"

var uvPackageTable = lazyre.New(`(?m)^[ \t]*\[\[ *(package) *\]\]`)

// tomlSource decodes the main file, and finds positions in it.
type tomlSource interface {
	decodeTOML(text string, into any) error
	find(text string, pattern *regexp.Regexp) []Entry
	atOffset(text string, offset int) string
}

// uvLockReader reads uv.lock.
type uvLockReader struct {
	file   *File
	choice *chooser
	locked *lockWriter
	beside *neighbors
	source tomlSource
}

// read selects what "uv sync --frozen" installs.
func (r *uvLockReader) read(text string) error {
	var lock uvLock
	if err := r.source.decodeTOML(text, &lock); err != nil {
		return err
	}
	if lock.Version != 1 {
		return refuse(r.file.Path, uvExportRemedy, "version %d of uv.lock is not supported", lock.Version)
	}
	if len(lock.Distribution) > 0 {
		return refuse(r.file.Path, "write the lock again with a current uv", "has [[distribution]] tables, which are not supported")
	}
	if len(lock.Package) > maxLines {
		return tooManyLines(r.file.Path)
	}
	settings, err := r.settings()
	if err != nil {
		return err
	}
	tables := r.source.find(text, uvPackageTable())
	for i, pkg := range lock.Package {
		if pkg.at = r.file.Path; len(tables) == len(lock.Package) {
			pkg.at = tables[i].At
		}
		if len(pkg.Name) > maxName {
			return refuse(pkg.at, "shorten it", "the name is over the limit of %d bytes", maxName)
		}
	}
	r.file.RequiresPython = Entry{lock.RequiresPython, r.source.atOffset(text, max(0, strings.Index(text, "requires-python")))}
	g, err := r.graph(&lock, settings)
	if err != nil {
		return err
	}
	if err := r.locked.requireSupport(r.file.Path, lock.Supported); err != nil {
		return err
	}
	if m := lock.Manifest; len(m.Overrides)+len(m.Excludes)+len(m.Metadata) > 0 { // the packages' own requirements need not hold
		r.file.addOption(Option{Name: "--no-deps"})
	}
	return r.addPackages(g, settings)
}

// settings returns the settings that the lock does not repeat, or nil if the project's file is missing.
func (r *uvLockReader) settings() (*uvSettings, error) {
	var doc struct{ Tool struct{ UV uvSettings } }
	if found, err := r.beside.decode("pyproject.toml", &doc); !found {
		return nil, err
	}
	return &doc.Tool.UV, nil
}

func (r *uvLockReader) addPackages(g *uvGraph, settings *uvSettings) error {
	settings = cmp.Or(settings, &uvSettings{})
	unisolated := map[string]bool{}
	for _, name := range settings.Unisolated {
		unisolated[normalName(name)] = true
	}
	if r.choice.flag(optNoLocal); settings.NoIsolation {
		r.file.addOption(Option{Name: "--no-build-isolation"})
	}
	starts := g.markers.starts()
	installed, err := g.installed(starts)
	if err != nil {
		return err
	}
	for _, pkg := range g.lock.Package {
		if installed[pkg].empty() {
			continue
		}
		options := ""
		if unisolated[pkg.Name] {
			options = " --no-build-isolation"
		}
		if err := r.addPackage(pkg, prefixed(" ; ", versionMarker(starts, installed[pkg])), options); err != nil {
			return err
		}
	}
	return nil
}

func (r *uvLockReader) addPackage(pkg *uvPackage, marker, options string) error {
	rel := release{name: pkg.Name, version: pkg.Version, index: pkg.Source.Registry}
	if pkg.Sdist != nil {
		pkg.Wheels = append(pkg.Wheels, *pkg.Sdist)
	}
	hash := ""
	for _, f := range pkg.Wheels {
		rel.files, hash = append(rel.files, releaseFile{cmp.Or(f.Filename, f.Path), f.URL, f.Hash}), f.Hash
	}
	switch s := pkg.Source; {
	case s.Virtual != "":
		return nil
	case s.Editable != "" || s.Directory != "":
		return r.locked.lockedLocal(cmp.Or(s.Editable, s.Directory), marker, options, s.Editable != "", pkg.at)
	case s.Path != "":
		return r.locked.lockedLocal(s.Path, marker, options+r.locked.lockedHash(hash, pkg.at), false, pkg.at)
	case s.Git != "":
		line, err := gitRequirement(pkg.Name, s.Git, pkg.at)
		r.file.Pip = append(r.file.Pip, Entry{line + marker + options, pkg.at})
		return err
	case s.URL != "":
		r.file.Pip = append(r.file.Pip, Entry{pkg.Name + " @ " + s.URL + prefixed("#subdirectory=", s.Subdirectory) + marker + options + r.locked.lockedHash(hash, pkg.at), pkg.at})
		return nil
	case s.Registry == "":
		return refuse(pkg.at, uvExportRemedy, "%.80q has an unknown kind of source", pkg.Name)
	case isLocal(s.Registry):
		r.locked.addLinks(localName(s.Registry), pkg.at)
	}
	return r.locked.addRelease(rel, marker, options, pkg.at)
}

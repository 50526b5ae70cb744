package depfile

import (
	"cmp"
	"path"
	"slices"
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
}

const uvExportRemedy = "give the output of: uv export --format pylock.toml"

var uvPackageTable = lazyre.New(`(?m)^[ \t]*\[\[ *(package) *\]\]`)

// uvLock selects what "uv sync --frozen" installs.
func (p *parser) uvLock(text string) error {
	var lock uvLock
	if err := p.decodeTOML(text, &lock); err != nil {
		return err
	}
	if lock.Version != 1 {
		return refuse(p.Path, uvExportRemedy, "version %d of uv.lock is not supported", lock.Version)
	}
	if len(lock.Distribution) > 0 {
		return refuse(p.Path, "write the lock again with a current uv", "has [[distribution]] tables, which are not supported")
	}
	if len(lock.Package) > maxLines {
		return tooManyLines(p.Path)
	}
	settings, err := p.uvProject()
	if err != nil {
		return err
	}
	tables := p.find(text, uvPackageTable())
	for i, pkg := range lock.Package {
		if pkg.at = p.Path; len(tables) == len(lock.Package) {
			pkg.at = tables[i].At
		}
		if len(pkg.Name) > maxName {
			return refuse(pkg.at, "shorten it", "the name is over the limit of %d bytes", maxName)
		}
	}
	p.RequiresPython = Entry{lock.RequiresPython, p.atOffset(text, max(0, strings.Index(text, "requires-python")))}
	g, err := p.uvGraph(&lock, settings)
	if err != nil {
		return err
	}
	if err := p.requireSupport(p.Path, lock.Supported); err != nil {
		return err
	}
	if m := lock.Manifest; len(m.Overrides)+len(m.Excludes)+len(m.Metadata) > 0 { // the packages' own requirements need not hold
		p.addOption(Option{Name: "--no-deps"})
	}
	return p.uvPackages(g, settings)
}

// uvProject returns the settings that the lock does not repeat, or nil if the project's file is missing.
func (p *parser) uvProject() (*uvSettings, error) {
	var doc struct{ Tool struct{ UV uvSettings } }
	if found, err := p.neighborTOML("pyproject.toml", &doc); !found {
		return nil, err
	}
	return &doc.Tool.UV, nil
}

func (p *parser) uvPackages(g *uvGraph, settings *uvSettings) error {
	settings = cmp.Or(settings, &uvSettings{})
	unisolated := map[string]bool{}
	for _, name := range settings.Unisolated {
		unisolated[normalName(name)] = true
	}
	if p.flag(optNoLocal); settings.NoIsolation {
		p.addOption(Option{Name: "--no-build-isolation"})
	}
	starts := g.markers.starts()
	installed, err := g.installed(starts)
	if err != nil {
		return err
	}
	for _, pkg := range g.lock.Package {
		if installed[pkg] == nil {
			continue
		}
		options := ""
		if unisolated[pkg.Name] {
			options = " --no-build-isolation"
		}
		if err := p.uvPackage(pkg, prefixed(" ; ", versionMarker(starts, installed[pkg])), options); err != nil {
			return err
		}
	}
	return nil
}

func (p *parser) uvPackage(pkg *uvPackage, marker, options string) error {
	r := release{name: pkg.Name, version: pkg.Version, index: pkg.Source.Registry}
	if pkg.Sdist != nil {
		pkg.Wheels = append(pkg.Wheels, *pkg.Sdist)
	}
	hash := ""
	for _, f := range pkg.Wheels {
		r.files, hash = append(r.files, releaseFile{cmp.Or(f.Filename, f.Path), f.URL, f.Hash}), f.Hash
	}
	switch s := pkg.Source; {
	case s.Virtual != "":
		return nil
	case s.Editable != "" || s.Directory != "":
		return p.lockedLocal(cmp.Or(s.Editable, s.Directory), marker, options, s.Editable != "", pkg.at)
	case s.Path != "":
		return p.lockedLocal(s.Path, marker, options+p.lockedHash(hash, pkg.at), false, pkg.at)
	case s.Git != "":
		line, err := gitRequirement(pkg.Name, s.Git, pkg.at)
		p.Pip = append(p.Pip, Entry{line + marker + options, pkg.at})
		return err
	case s.URL != "":
		p.Pip = append(p.Pip, Entry{pkg.Name + " @ " + s.URL + prefixed("#subdirectory=", s.Subdirectory) + marker + options + p.lockedHash(hash, pkg.at), pkg.at})
		return nil
	case s.Registry == "":
		return refuse(pkg.at, uvExportRemedy, "%.80q has an unknown kind of source", pkg.Name)
	case isLocal(s.Registry):
		p.addLinks(localName(s.Registry), pkg.at)
	}
	return p.addRelease(r, marker, options, pkg.at)
}

// addLinks adds a directory of packages once. The runner refuses more than a few.
func (p *parser) addLinks(dir, at string) {
	if len(p.FindLinks) < maxFiles && !slices.ContainsFunc(p.FindLinks, func(l Link) bool { return l.Text == dir }) {
		p.FindLinks = append(p.FindLinks, Link{Entry{dir, at}, path.Dir(p.Path)})
	}
}

package depfile

import (
	"errors"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"skerry.internal/internal/base/lazyre"
)

type pyproject struct {
	Project *struct {
		Name                  string
		RequiresPython        string `toml:"requires-python"`
		Dependencies, Dynamic []string
	}
	BuildSystem any `toml:"build-system"`
	Tool        struct {
		UV          uvSettings
		Poetry, PDM toolSettings
		Pixi        struct{ Dependencies any }
		Setuptools  struct {
			Dynamic struct{ Dependencies struct{ File any } }
		}
	}
}

// toolSettings is [tool.poetry] or [tool.pdm].
type toolSettings struct {
	Name         string
	Dependencies any
	Source       []toolSource
}

type toolSource struct{ Name, URL, Priority, Type string }

var (
	tomlString  = lazyre.New(`(#.*|"(?:[^"\\\n]|\\.)*"|'[^'\n]*')`)
	projectName = lazyre.New(`^[\w.-]*`)
	separators  = lazyre.New(`[-_.]+`)
)

func (p *parser) decodeTOML(text string, into any) error {
	if err := p.budget.check(); err != nil {
		return err
	}
	err := toml.Unmarshal([]byte(text), into)
	if err == nil {
		return nil
	}
	at := p.Path
	if syntax := new(toml.DecodeError); errors.As(err, &syntax) {
		line, _ := syntax.Position()
		at = position(p.Path, line)
	}
	message, _, _ := strings.Cut(strings.TrimPrefix(err.Error(), "toml: "), " into struct")
	return refuse(at, "correct the TOML", "%.200s", message)
}

// pyproject reads pyproject.toml.
func (p *parser) pyproject(text string, entry func(string) Entry) error {
	var doc pyproject
	if err := p.decodeTOML(text, &doc); err != nil {
		return err
	}
	p.Name = doc.Tool.Poetry.Name
	if doc.Project != nil {
		p.Name, p.RequiresPython = doc.Project.Name, entry(doc.Project.RequiresPython)
	}
	p.toolSources(slices.Concat(doc.Tool.Poetry.Source, doc.Tool.PDM.Source), entry)
	static, err := p.dependencies(doc, text)
	if err != nil {
		return err
	}
	return p.uvDependencies(static, doc.Tool.UV, entry)
}

// dependencies returns the project's static dependencies, or adds what provides the others.
func (p *parser) dependencies(doc pyproject, text string) ([]string, error) {
	tool := doc.Tool
	switch dynamic := doc.Project == nil || slices.Contains(doc.Project.Dynamic, "dependencies"); {
	case tool.Poetry.Dependencies != nil && (dynamic || doc.Project.Dependencies == nil):
		p.Standalone = text
		return nil, p.fromBackend()
	case doc.Project == nil && doc.BuildSystem == nil:
		return nil, refuse(p.Path, "give the project's setup.py, or export requirements.txt or pylock.toml with its tool", "has no [project] dependencies and is not a pylock.toml")
	case dynamic && tool.Setuptools.Dynamic.Dependencies.File != nil:
		return nil, p.includeAll(tool.Setuptools.Dynamic.Dependencies.File)
	case dynamic:
		return nil, p.fromBackend()
	case tool.Pixi.Dependencies != nil || tool.Poetry.Dependencies != nil:
		p.warn(p.Path, "the dependencies under [tool] are not installed")
	}
	return doc.Project.Dependencies, nil
}

// fromBackend leaves it to the project's build backend to list the dependencies.
func (p *parser) fromBackend() error {
	p.FromFileDir = true
	return p.local(Entry{".", p.Path}, false, " --only-deps")
}

// includeAll reads the requirements files that setuptools would: one name or a list.
func (p *parser) includeAll(files any) error {
	list, several := files.([]any)
	if !several {
		list = []any{files}
	}
	for _, file := range list {
		name, _ := file.(string)
		if err := p.include(include{name: p.Path}, Entry{name, p.Path}, false); err != nil {
			return err
		}
	}
	return nil
}

// toolSources adds the package sources of Poetry and PDM.
func (p *parser) toolSources(sources []toolSource, entry func(string) Entry) {
	for _, s := range sources {
		switch {
		case s.URL == "": // Poetry names its default index this way
		case s.Type == "find_links":
			p.FindLinks = append(p.FindLinks, Link{Entry: entry(s.URL)})
		case s.Name == "pypi" || s.Priority == "default":
			p.Index = entry(s.URL)
		default:
			p.ExtraIndexes = append(p.ExtraIndexes, entry(s.URL))
			p.warn(entry(s.URL).At, "the source is searched for all packages, together with the runner's index")
		}
	}
}

package depfile

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

type pyproject struct {
	LockVersion string `toml:"lock-version"`
	Project     *struct {
		Name                  string
		RequiresPython        string `toml:"requires-python"`
		Dependencies, Dynamic []string
	}
	Tool struct {
		UV           uvSettings
		Poetry, Pixi struct{ Dependencies, Source any }
		PDM          struct{ Source any }
	}
}

type uvSettings struct {
	Sources      map[string]any
	Constraints  []string `toml:"constraint-dependencies"`
	Overrides    []any    `toml:"override-dependencies"`
	Excludes     []any    `toml:"exclude-dependencies"`
	ExcludeNewer any      `toml:"exclude-newer"`
	IndexURL     string   `toml:"index-url"`
	ExtraIndexes []string `toml:"extra-index-url"`
	Index        []struct {
		URL               string
		Default, Explicit bool
	}
}

var (
	tomlString  = regexp.MustCompile(`(#.*|"(?:[^"\\\n]|\\.)*"|'[^'\n]*')`)
	projectName = regexp.MustCompile(`^[\w.-]*`)
	separators  = regexp.MustCompile(`[-_.]+`)
)

func (p *parser) decodeTOML(text string, into any) error {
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

// toml reads pyproject.toml or pylock.toml.
func (p *parser) toml(text string) error {
	if over := tomlLimits.TOML(text); over != nil {
		return p.overLimit(text, over)
	}
	var doc pyproject
	if err := p.decodeTOML(text, &doc); err != nil {
		return err
	}
	p.FromFileDir = true
	positions := p.firstPositions(text, tomlString)
	entry := func(s string) Entry {
		return Entry{strings.TrimSpace(s), cmp.Or(positions[unquoted.Replace(s)], p.Path)}
	}
	const remedy = `install the project itself as the package ".", or export requirements.txt or pylock.toml with its tool`
	switch tool := doc.Tool; {
	case doc.LockVersion != "":
		return p.pylock(text, entry)
	case doc.Project == nil || tool.Poetry.Dependencies != nil && doc.Project.Dependencies == nil:
		return refuse(p.Path, remedy, "has no [project] dependencies and is not a pylock.toml")
	case slices.Contains(doc.Project.Dynamic, "dependencies"):
		return refuse(entry("dependencies").At, remedy, "the dependencies are dynamic")
	case tool.Poetry.Source != nil || tool.PDM.Source != nil:
		return refuse(p.Path, remedy, "the package sources of Poetry and PDM are not supported")
	case tool.Poetry.Dependencies != nil || tool.Pixi.Dependencies != nil:
		p.warn(p.Path, "the dependencies under [tool] are not installed")
	}
	p.Name, p.RequiresPython = doc.Project.Name, entry(doc.Project.RequiresPython)
	for _, d := range doc.Project.Dependencies {
		if err := p.requirement(include{name: p.Path}, entry(d)); err != nil {
			return err
		}
	}
	return p.uvSettings(doc.Tool.UV, entry)
}

func (p *parser) uvSettings(uv uvSettings, entry func(string) Entry) error {
	const remedy = "give the output of: uv export --format pylock.toml"
	normal := func(s string) string {
		return strings.ToLower(separators.ReplaceAllString(projectName.FindString(s), "-"))
	}
	redirected := map[string]bool{}
	for name := range uv.Sources {
		redirected[normal(name)] = true
	}
	for _, e := range p.Pip {
		if redirected[normal(e.Text)] {
			return refuse(e.At, remedy, "%.80s comes from [tool.uv.sources], which is not supported", normal(e.Text))
		}
	}
	if len(uv.Overrides)+len(uv.Excludes) > 0 || uv.ExcludeNewer != nil {
		p.warn(p.Path, "the overrides and exclusions in [tool.uv] are not applied; to apply them, %s", remedy)
	}
	for _, c := range uv.Constraints {
		p.Constraints = append(p.Constraints, entry(c))
	}
	for _, index := range uv.Index {
		if index.Default {
			uv.IndexURL = index.URL
		} else if !index.Explicit {
			uv.ExtraIndexes = append(uv.ExtraIndexes, index.URL)
		}
	}
	p.Index = entry(uv.IndexURL)
	for _, u := range uv.ExtraIndexes {
		p.ExtraIndexes = append(p.ExtraIndexes, entry(u))
	}
	return nil
}

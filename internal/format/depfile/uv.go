package depfile

import (
	"cmp"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// uvSettings is [tool.uv].
type uvSettings struct {
	Sources      map[string]any
	Constraints  []string `toml:"constraint-dependencies"`
	Overrides    []any    `toml:"override-dependencies"`
	Excludes     []any    `toml:"exclude-dependencies"`
	ExcludeNewer any      `toml:"exclude-newer"`
	IndexURL     string   `toml:"index-url"`
	ExtraIndexes []string `toml:"extra-index-url"`
	FindLinks    []string `toml:"find-links"`
	NoIndex      bool     `toml:"no-index"`
	NoIsolation  bool     `toml:"no-build-isolation"`
	Unisolated   []string `toml:"no-build-isolation-package"`
	Prerelease   string
	// DefaultGroups is a list, or "all".
	DefaultGroups any `toml:"default-groups"`
	Index         []struct {
		Name, URL, Format string
		Default, Explicit bool
	}
}

const uvRemedy = "give the uv.lock that uv lock writes"

var nameAndExtras = lazyre.New(`^[\w.-]*\s*(\[[^\]]*\])?`)

// uvDependencies adds the project's dependencies, each from its source in [tool.uv.sources].
func (p *parser) uvDependencies(dependencies []string, uv uvSettings, entry func(string) Entry) error {
	sources, unisolated, indexes := map[string]any{}, map[string]string{}, map[string]bool{}
	for name, source := range uv.Sources {
		sources[normalName(name)] = source
	}
	for _, name := range uv.Unisolated {
		unisolated[normalName(name)] = " --no-build-isolation"
	}
	for _, d := range dependencies {
		e := entry(d)
		source := sources[normalName(e.Text)]
		alternatives, _ := source.([]any)
		if err := p.budget.spend(len(alternatives) * (1 + len(e.Text))); err != nil { // each gets a copy
			return err
		}
		lines, ok := redirect(e.Text, source, indexes)
		if !ok {
			return refuse(e.At, uvRemedy, "%.80s comes from a source in [tool.uv.sources] that is not git, url, path or index", normalName(e.Text))
		}
		for _, line := range lines {
			if p.lineCount++; p.lineCount > maxLines {
				return tooManyLines(e.At)
			}
			if err := p.requirement(include{name: p.Path}, Entry{line + unisolated[normalName(e.Text)], e.At}); err != nil {
				return err
			}
		}
	}
	return p.uvSettings(uv, indexes, entry)
}

// redirect returns the requirement lines of a dependency, and notes the indexes that it names.
func redirect(dependency string, source any, indexes map[string]bool) (lines []string, ok bool) {
	if source == nil {
		return []string{dependency}, true
	}
	list, several := source.([]any)
	if !several {
		list = []any{source}
	}
	requirement, marker, _ := strings.Cut(dependency, ";")
	name := nameAndExtras.FindStringSubmatch(requirement)
	elsewhere := false
	for _, item := range list {
		table, _ := item.(map[string]any)
		field := func(key string) string { s, _ := table[key].(string); return s }
		line := name[0] + " @ "
		switch {
		case field("index") != "":
			indexes[field("index")], line = true, requirement
		case field("git") != "":
			line += "git+" + strings.TrimPrefix(field("git"), "git+") + prefixed("@", cmp.Or(field("rev"), field("tag"), field("branch")))
		case field("url") != "":
			line += field("url")
		case field("path") != "" && table["editable"] == true:
			line = Option{"--editable", field("path") + name[1] + bothMarkers(marker, field("marker"))}.String()
			lines = append(lines, line)
			continue
		case field("path") != "":
			line += "file:" + field("path")
		default:
			return nil, false
		}
		lines = append(lines, line+prefixed("#subdirectory=", field("subdirectory"))+bothMarkers(marker, field("marker")))
		elsewhere = elsewhere || field("marker") != ""
	}
	if elsewhere { // where no marker holds, it comes from the index
		lines = append(lines, dependency)
	}
	return lines, true
}

func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

func bothMarkers(a, b string) string {
	if a != "" && b != "" {
		return " ; (" + a + ") and (" + b + ")"
	}
	return prefixed(" ; ", strings.TrimSpace(a+b))
}

// uvSettings applies the settings other than sources. used are the indexes that those name.
func (p *parser) uvSettings(uv uvSettings, used map[string]bool, entry func(string) Entry) error {
	if len(uv.Overrides)+len(uv.Excludes) > 0 || uv.ExcludeNewer != nil {
		p.warn(p.Path, "the overrides and exclusions in [tool.uv] are not applied; to apply them, %s", uvRemedy)
	}
	for _, c := range uv.Constraints {
		p.Constraints = append(p.Constraints, entry(c))
	}
	for _, index := range uv.Index {
		switch {
		case index.Explicit && !used[index.Name]:
		case index.Format == "flat":
			uv.FindLinks = append(uv.FindLinks, index.URL)
		case index.Default:
			uv.IndexURL = index.URL
		default:
			uv.ExtraIndexes = append(uv.ExtraIndexes, index.URL)
			if index.Explicit {
				p.warn(entry(index.URL).At, "the explicit index is searched for all packages; to prevent that, %s", uvRemedy)
			}
		}
	}
	if uv.IndexURL != "" {
		p.Index = entry(uv.IndexURL)
	}
	for _, u := range uv.ExtraIndexes {
		p.ExtraIndexes = append(p.ExtraIndexes, entry(u))
	}
	for _, u := range uv.FindLinks {
		if err := p.option(include{name: p.Path}, Option{"--find-links", u}, entry(u).At); err != nil {
			return err
		}
	}
	for i, set := range []bool{uv.NoIndex, uv.NoIsolation, uv.Prerelease == "allow"} {
		if set {
			p.addOption(Option{Name: []string{"--no-index", "--no-build-isolation", "--pre"}[i]})
		}
	}
	return nil
}

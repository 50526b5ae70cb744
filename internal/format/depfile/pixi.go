package depfile

import (
	"cmp"
	"strings"
)

// pixiManifest is pixi.toml, or [tool.pixi]. Its top level is the default feature.
type pixiManifest struct {
	pixiFeature
	// Project is the earlier name of Workspace.
	Workspace, Project *pixiWorkspace
	Feature            map[string]pixiFeature
	Environments       map[string]any

	// raw is the same table with all its keys.
	raw map[string]any
	// base is the name of its file.
	base string
}

type pixiWorkspace struct {
	Name, Version       string
	Channels, Platforms []any
	Options             map[string]any `toml:"pypi-options"`
	// Dependencies has the specs that others inherit.
	Dependencies map[string]any
}

type pixiFeature struct {
	pixiTarget
	Channels, Platforms []any
	Target              map[string]pixiTarget
	Options             map[string]any `toml:"pypi-options"`

	// requirements are those that the feature has from pyproject.toml.
	requirements []string
}

type pixiTarget struct {
	Dependencies     map[string]any
	Host             map[string]any `toml:"host-dependencies"`
	Build            map[string]any `toml:"build-dependencies"`
	PyPI             map[string]any `toml:"pypi-dependencies"`
	Constraints, Dev map[string]any
	Activation       struct {
		Env     map[string]pixiValue
		Scripts []string
	}
}

// pixiProject is a pyproject.toml as pixi reads it.
type pixiProject struct {
	Project struct {
		Name, Version  string
		RequiresPython string `toml:"requires-python"`
		Dependencies   []string
		Extras         map[string][]any `toml:"optional-dependencies"`
	}
	Groups map[string][]any `toml:"dependency-groups"`
	Tool   struct{ Pixi pixiManifest }
}

// manifest returns [tool.pixi] with the project's dependencies. Each extra and group is a feature.
func (doc *pixiProject) manifest() *pixiManifest {
	m := &doc.Tool.Pixi
	m.Workspace = m.workspace()
	m.Workspace.Name = cmp.Or(m.Workspace.Name, doc.Project.Name)
	m.Workspace.Version = cmp.Or(m.Workspace.Version, doc.Project.Version)
	m.base = "pyproject.toml"
	m.requirements = doc.Project.Dependencies
	if m.Feature == nil {
		m.Feature = map[string]pixiFeature{}
	}
	budget := maxLines
	for _, lists := range []map[string][]any{doc.Project.Extras, doc.Groups} {
		for _, name := range keys(lists) {
			f := m.Feature[name]
			f.requirements = append(f.requirements, doc.expand(lists[name], map[string]bool{}, &budget)...)
			m.Feature[name] = f
		}
	}
	return m
}

// expand replaces included groups and the project's own extras with their requirements.
// After budget items, of which a long one counts as several, it returns one that no manager accepts.
func (doc *pixiProject) expand(list []any, seen map[string]bool, budget *int) (out []string) {
	include := func(key string, items []any) {
		if !seen[key] {
			seen[key] = true
			out = append(out, doc.expand(items, seen, budget)...)
		}
	}
	for _, item := range list {
		text, isText := item.(string)
		group := field(item, "include-group")
		if *budget -= 1 + (len(text)+len(group)+len(doc.Project.Name))/maxName; *budget < 0 {
			return []string{"(too many dependencies)"}
		}
		switch {
		case !isText:
			include("group "+group, doc.Groups[group])
		case normalName(text) == normalName(doc.Project.Name):
			for extra := range strings.SplitSeq(strings.Trim(nameAndExtras.FindStringSubmatch(text)[1], "[]"), ",") {
				include("extra "+extra, doc.Project.Extras[strings.TrimSpace(extra)])
			}
		default:
			out = append(out, text)
		}
	}
	return out
}

// field returns a string of a table, or "".
func field(table any, key string) string {
	fields, _ := table.(map[string]any)
	text, _ := fields[key].(string)
	return text
}

// texts returns the strings of a list.
func texts(list any) (out []string) {
	items, _ := list.([]any)
	for _, item := range items {
		if text, ok := item.(string); ok {
			out = append(out, text)
		}
	}
	return out
}

// textOr returns a string, or else a field of a table.
func textOr(value any, key string) string {
	text, _ := value.(string)
	return cmp.Or(text, field(value, key))
}

func (m *pixiManifest) workspace() *pixiWorkspace {
	return cmp.Or(m.Workspace, m.Project, &pixiWorkspace{})
}

func (m *pixiManifest) name(environment string) string {
	if name := m.workspace().Name; name == "" || environment == "default" {
		return name
	}
	return m.workspace().Name + "-" + environment
}

// featureNames returns those of an environment, by priority, and whether the default feature follows.
func (m *pixiManifest) featureNames(environment string) (names []string, withDefault bool) {
	table, _ := m.Environments[environment].(map[string]any)
	seen := map[string]bool{}
	for _, name := range append(texts(m.Environments[environment]), texts(table["features"])...) {
		if !seen[name] {
			seen[name], names = true, append(names, name)
		}
	}
	return names, table["no-default-feature"] != true
}

// features returns those of an environment, by priority, and one that is not defined.
func (m *pixiManifest) features(environment string) (out []pixiFeature, missing string) {
	names, withDefault := m.featureNames(environment)
	for _, name := range names {
		f, ok := m.Feature[name]
		if !ok {
			missing = name
		}
		out = append(out, f)
	}
	if withDefault {
		out = append(out, m.pixiFeature)
	}
	return out, missing
}

var hostTargets = []string{"unix", "linux", condaPlatform}

// targets returns the tables that apply to this host. A later one overrides an earlier one.
func (f pixiFeature) targets() []pixiTarget {
	out := []pixiTarget{f.pixiTarget}
	for _, name := range hostTargets {
		out = append(out, f.Target[name])
	}
	return out
}

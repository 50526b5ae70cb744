package depfile

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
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
}

type pixiWorkspace struct {
	Name                string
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
		Env     map[string]string
		Scripts []string
	}
}

// pixiProject is a pyproject.toml as pixi reads it.
type pixiProject struct {
	Project struct {
		Name           string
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

// pixi reads a manifest.
func (p *parser) pixi(m *pixiManifest, entry func(string) Entry) error {
	p.Manager = "conda"
	environment, err := p.pixiEnvironment(slices.Compact(slices.Sorted(slices.Values(append(keys(m.Environments), "default")))))
	if err != nil {
		return err
	}
	features, missing := m.features(environment)
	if missing != "" {
		return refuse(entry(missing).At, "define it, or remove it from the environment", "the feature %.80q is not defined", missing)
	}
	if err := p.pixiKeys(m, environment); err != nil {
		return err
	}
	p.Name = m.name(environment)
	w := m.workspace()
	features = append(features, pixiFeature{Channels: w.Channels, Platforms: w.Platforms, Options: w.Options})
	if err := p.pixiPlatforms(features); err != nil {
		return err
	}
	p.pixiChannels(features, entry)
	p.flag(optNoLocal)
	for _, f := range slices.Backward(features) {
		if err := p.pixiFeature(f, w, entry); err != nil {
			return err
		}
	}
	if len(p.Conda)+len(p.Pip)+len(p.Local) == 0 {
		return refuse(p.Path, "add dependencies, or choose another with "+optPixiEnvironment, "the environment %.80q has no packages for this runner, which is %s", environment, condaPlatform)
	}
	p.inferLanguage()
	return nil
}

const pixiRemedy = "give the pixi.lock that pixi lock writes"

// pixiKeys names each setting that may change the environment's packages, and is not applied.
func (p *parser) pixiKeys(m *pixiManifest, environment string) error {
	if inline := otherKeys("", m.Environments[environment], environmentKeys); len(inline) > 0 {
		return refuse(p.Path, "move it to a feature, or "+pixiRemedy, "the environment %.80q has the unsupported key %.40q", environment, inline[0])
	}
	for _, key := range slices.Compact(m.unapplied(environment)) {
		p.warn(p.Path, "%.120q is not applied, so pixi may choose other packages; to get those, %s", key, pixiRemedy)
	}
	if group := m.sharedSolveGroup(environment); group != "" {
		p.warn(p.Path, "the solve-group %.80q is not applied, so pixi may choose other versions; to get those, %s", group, pixiRemedy)
	}
	return nil
}

// pixiPlatforms refuses an environment that is not for this host. The last feature is the workspace.
func (p *parser) pixiPlatforms(features []pixiFeature) error {
	for _, f := range features {
		var have []string
		for _, platform := range f.Platforms {
			have = append(have, textOr(platform, "platform"))
		}
		if len(have) > 0 && !slices.ContainsFunc(have, func(name string) bool { return strings.HasPrefix(name, condaPlatform) }) {
			return refuse(p.Path, "add "+condaPlatform+" to its platforms", "has no packages for this runner, which is %s; it is for: %s", condaPlatform, listed(have))
		}
	}
	return nil
}

func (p *parser) pixiChannels(features []pixiFeature, entry func(string) Entry) {
	var all []any
	for _, f := range features {
		all = append(all, f.Channels...)
	}
	priority := func(channel any) int64 {
		table, _ := channel.(map[string]any)
		n, _ := table["priority"].(int64)
		return n
	}
	slices.SortStableFunc(all, func(a, b any) int { return cmp.Compare(priority(b), priority(a)) })
	seen := map[string]bool{}
	for _, channel := range all {
		e := entry(textOr(channel, "channel"))
		if e.Text = pixiChannel(e.Text); !seen[e.Text] {
			seen[e.Text], p.Channels = true, append(p.Channels, e)
		}
	}
}

// pixiChannel replaces the URL of a mirror of conda-forge with the name, which selects the runner's.
func pixiChannel(channel string) string {
	if strings.HasPrefix(channel, "https://") && path.Base(channel) == "conda-forge" {
		return "conda-forge"
	}
	return channel
}

// plainTarget matches the targets that targets decides on: Linux by its conda names, and other systems.
var plainTarget = lazyre.New(`^(unix|linux|linux-\w+|(win|osx|macos|emscripten|wasi|freebsd|zos)(-.*)?)$`)

// checkTargets refuses packages under a pattern or a platform's own name, which may mean this host.
func (p *parser) checkTargets(f pixiFeature) error {
	for _, name := range keys(f.Target) {
		if t := f.Target[name]; !plainTarget.MatchString(name) && len(t.Dependencies)+len(t.Host)+len(t.Build)+len(t.PyPI)+len(t.Dev)+len(t.Constraints) > 0 {
			return refuse(p.Path, pixiRemedy, "the target %.80q is not a conda platform", name)
		}
	}
	return nil
}

func (p *parser) pixiFeature(f pixiFeature, w *pixiWorkspace, entry func(string) Entry) error {
	if err := p.checkTargets(f); err != nil {
		return err
	}
	conda, pip := map[string]any{}, map[string]any{}
	for _, t := range f.targets() {
		for _, table := range []map[string]any{t.Dependencies, t.Host, t.Build} {
			maps.Copy(conda, table)
		}
		maps.Copy(pip, t.PyPI)
		p.pixiActivation(t, p.Path)
		if len(t.Dev) > 0 {
			name := keys(t.Dev)[0]
			return refuse(entry(name).At, pixiRemedy+", or list them in [dependencies] instead", "%.80q is in [dev], and only pixi can find the dependencies of a source package", name)
		}
	}
	if p.lineCount += len(conda) + len(pip) + len(f.requirements); p.lineCount > maxLines {
		return tooManyLines(p.Path)
	}
	for _, name := range keys(conda) {
		spec, ok := w.inherit(name, conda[name])
		if !ok {
			return refuse(entry(name).At, "add it there, or give a version instead of workspace = true", "%.80q is not in [workspace.dependencies]", name)
		}
		if err := p.pixiConda(name, spec, entry(name).At); err != nil {
			return err
		}
	}
	for _, text := range f.requirements {
		if err := p.requirement(include{name: p.Path}, entry(text)); err != nil {
			return err
		}
	}
	for _, name := range keys(pip) {
		if err := p.pixiPip(name, pip[name], entry(name).At); err != nil {
			return err
		}
	}
	return p.pixiOptions(f.Options, entry)
}

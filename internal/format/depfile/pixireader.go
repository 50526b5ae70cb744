package depfile

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// pipLines reads what a manifest has in pip's own syntax.
type pipLines interface {
	requirement(in include, e Entry) error
	option(in include, o Option, at string) error
}

// pixiReader reads a pixiManifest.
type pixiReader struct {
	file   *File
	choice *chooser
	locked *lockWriter
	pip    pipLines
	// dir is the directory of the file as commands see it.
	dir string
	// entry gives a text its position.
	entry func(string) Entry
	// lineCount is shared with pip.
	lineCount *int
}

// read adds the chosen environment.
func (r *pixiReader) read(m *pixiManifest) error {
	r.file.Manager = "conda"
	environment, err := r.choice.pixiEnvironment(slices.Compact(slices.Sorted(slices.Values(append(keys(m.Environments), "default")))))
	if err != nil {
		return err
	}
	features, missing := m.features(environment)
	if missing != "" {
		return refuse(r.entry(missing).At, "define it, or remove it from the environment", "the feature %.80q is not defined", missing)
	}
	if err := r.checkKeys(m, environment); err != nil {
		return err
	}
	r.file.Name = m.name(environment)
	w := m.workspace()
	features = append(features, pixiFeature{Channels: w.Channels, Platforms: w.Platforms, Options: w.Options})
	if err := r.checkPlatforms(features); err != nil {
		return err
	}
	r.addChannels(features)
	r.choice.flag(optNoLocal)
	for _, f := range slices.Backward(features) {
		if err := r.addFeature(f, w); err != nil {
			return err
		}
	}
	if len(r.file.Conda)+len(r.file.Pip)+len(r.file.Local) == 0 {
		return refuse(r.file.Path, "add dependencies, or choose another with "+optPixiEnvironment, "the environment %.80q has no packages for this runner, which is %s", environment, condaPlatform)
	}
	return m.activate(r.file, environment, r.dir)
}

const pixiRemedy = "give the pixi.lock that pixi lock writes"

// checkKeys names each setting that may change the environment's packages, and is not applied.
func (r *pixiReader) checkKeys(m *pixiManifest, environment string) error {
	if inline := otherKeys("", m.Environments[environment], environmentKeys); len(inline) > 0 {
		return refuse(r.file.Path, "move it to a feature, or "+pixiRemedy, "the environment %.80q has the unsupported key %.40q", environment, inline[0])
	}
	for _, key := range slices.Compact(m.unapplied(environment)) {
		r.file.warn(r.file.Path, "%.120q is not applied, so pixi may choose other packages; to get those, %s", key, pixiRemedy)
	}
	if group := m.sharedSolveGroup(environment); group != "" {
		r.file.warn(r.file.Path, "the solve-group %.80q is not applied, so pixi may choose other versions; to get those, %s", group, pixiRemedy)
	}
	return nil
}

// checkPlatforms refuses an environment that is not for this host. The last feature is the workspace.
func (r *pixiReader) checkPlatforms(features []pixiFeature) error {
	for _, f := range features {
		var have []string
		for _, platform := range f.Platforms {
			have = append(have, textOr(platform, "platform"))
		}
		if len(have) > 0 && !slices.ContainsFunc(have, func(name string) bool { return strings.HasPrefix(name, condaPlatform) }) {
			return refuse(r.file.Path, "add "+condaPlatform+" to its platforms", "has no packages for this runner, which is %s; it is for: %s", condaPlatform, listed(have))
		}
	}
	return nil
}

func (r *pixiReader) addChannels(features []pixiFeature) {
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
		e := r.entry(textOr(channel, "channel"))
		if e.Text = pixiChannel(e.Text); !seen[e.Text] {
			seen[e.Text], r.file.Channels = true, append(r.file.Channels, e)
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
func (r *pixiReader) checkTargets(f pixiFeature) error {
	for _, name := range keys(f.Target) {
		if t := f.Target[name]; !plainTarget.MatchString(name) && len(t.Dependencies)+len(t.Host)+len(t.Build)+len(t.PyPI)+len(t.Dev)+len(t.Constraints) > 0 {
			return refuse(r.file.Path, pixiRemedy, "the target %.80q is not a conda platform", name)
		}
	}
	return nil
}

func (r *pixiReader) addFeature(f pixiFeature, w *pixiWorkspace) error {
	if err := r.checkTargets(f); err != nil {
		return err
	}
	conda, pip := map[string]any{}, map[string]any{}
	for _, t := range f.targets() {
		for _, table := range []map[string]any{t.Dependencies, t.Host, t.Build} {
			maps.Copy(conda, table)
		}
		maps.Copy(pip, t.PyPI)
		if len(t.Dev) > 0 {
			name := keys(t.Dev)[0]
			return refuse(r.entry(name).At, pixiRemedy+", or list them in [dependencies] instead", "%.80q is in [dev], and only pixi can find the dependencies of a source package", name)
		}
	}
	if *r.lineCount += len(conda) + len(pip) + len(f.requirements); *r.lineCount > maxLines {
		return tooManyLines(r.file.Path)
	}
	for _, name := range keys(conda) {
		spec, ok := w.inherit(name, conda[name])
		if !ok {
			return refuse(r.entry(name).At, "add it there, or give a version instead of workspace = true", "%.80q is not in [workspace.dependencies]", name)
		}
		if err := r.addConda(name, spec, r.entry(name).At); err != nil {
			return err
		}
	}
	for _, text := range f.requirements {
		if err := r.pip.requirement(include{name: r.file.Path}, r.entry(text)); err != nil {
			return err
		}
	}
	for _, name := range keys(pip) {
		if err := r.addPip(name, pip[name], r.entry(name).At); err != nil {
			return err
		}
	}
	return r.addOptions(f.Options)
}

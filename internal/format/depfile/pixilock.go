package depfile

import (
	"cmp"
	"slices"
	"strings"
)

// pixiLockReader reads pixi.lock.
type pixiLockReader struct {
	file   *File
	choice *chooser
	locked *lockWriter
	beside *neighbors
	// count is that of the packages so far.
	count int
}

// read selects what "pixi install --frozen" does.
func (r *pixiLockReader) read(root node) error {
	manifest, err := r.manifest()
	if err != nil {
		return err
	}
	if version := root.text("version"); !slices.Contains([]string{"4", "5", "6", "7"}, version) {
		return refuse(r.file.Path, "give the output of: pixi workspace export conda-explicit-spec", "version %.20q of pixi.lock is not supported", version)
	}
	name, err := r.choice.pixiEnvironment(root.get("environments").keys())
	if err != nil {
		return err
	}
	environment := root.get("environments").get(name)
	packages, err := r.platform(root, environment)
	if err != nil {
		return err
	}
	editable := r.applySettings(manifest, name)
	if manifest != nil {
		if err := manifest.activate(r.file, name, r.beside.dir); err != nil {
			return err
		}
	}
	records := map[string]node{}
	for _, record := range root.get("packages").list() {
		records[cmp.Or(record.text("conda"), record.text("pypi"), record.text("url"), record.text("path"))] = record
	}
	r.choice.flag(optNoLocal)
	indexes := environment.get("indexes").values()
	if slices.ContainsFunc(indexes, func(index string) bool { return len(index) > maxIndexURL }) {
		return refuse(r.file.Path, "shorten it", "the URL of an index is over the limit of %d bytes", maxIndexURL)
	}
	for _, pkg := range packages {
		if err := r.addPackage(pkg, records, editable, indexes); err != nil {
			return err
		}
	}
	return nil
}

// pixiEnvironment returns the name of the chosen one.
func (c *chooser) pixiEnvironment(have []string) (string, error) {
	name := cmp.Or(strings.Join(c.chosen(optPixiEnvironment), ""), "default")
	if len(have) == 0 {
		return "", refuse(c.file.Path, "write the lock again with pixi lock", "has no environments")
	}
	if !slices.Contains(have, name) {
		return "", refuse(c.file.Path, "add "+optPixiEnvironment+" with one of: "+listed(have), "has no environment %.80q", name)
	}
	if others := slices.DeleteFunc(slices.Clone(have), func(n string) bool { return n == name }); len(others) > 0 && !c.flag(optPixiEnvironment) {
		c.file.warn(c.file.Path, "the default environment is installed; %s selects one of: %s", optPixiEnvironment, listed(others))
	}
	return name, nil
}

// platform returns an environment's packages for this host. Since version 7, a
// platform can have a name of its own, and several can be for one kind of host.
func (r *pixiLockReader) platform(root, environment node) ([]node, error) {
	byPlatform := environment.get("packages")
	have := byPlatform.keys()
	if len(have) == 0 {
		return nil, refuse(r.file.Path, "add "+optPixiEnvironment+" with another of: "+listed(root.get("environments").keys()), "the environment has no packages")
	}
	locked := map[string]bool{}
	for _, name := range have {
		locked[name] = true
	}
	var fitting []string
	for _, platform := range root.get("platforms").list() {
		if name := platform.text("name"); cmp.Or(platform.text("subdir"), name) == condaPlatform && locked[name] {
			fitting = append(fitting, name)
		}
	}
	if len(fitting) == 0 && !locked[condaPlatform] {
		return nil, r.locked.noPlatform(position(r.file.Path, byPlatform.Line), have)
	}
	name := append(fitting, condaPlatform)[0]
	if len(fitting) > 1 {
		r.file.warn(r.file.Path, "the platform %.80s is installed, because it is the first of: %s", name, listed(fitting))
	}
	return byPlatform.get(name).list(), nil
}

func (r *pixiLockReader) addPackage(pkg node, records map[string]node, editable map[string]bool, indexes []string) error {
	at := position(r.file.Path, pkg.Line)
	if r.count++; r.count > maxLines {
		return tooManyLines(at)
	}
	location := cmp.Or(pkg.text("conda"), pkg.text("pypi"))
	if source := pkg.text("conda_source"); source != "" || pkg.text("conda") != "" && !condaArchive.MatchString(location) {
		if source = cmp.Or(source, location); r.choice.flag(optNoLocal) && isLocal(source) {
			return nil
		}
		return refuse(at, "publish it in a channel; "+optNoLocal+" leaves out those of the project", "%.120q is a conda package that pixi builds from source", source)
	}
	record, ok := records[location]
	if delete(records, location); !ok {
		return refuse(at, "write the lock again with pixi lock", "%.200q is repeated, or is not in the lock's packages", withoutLogin(location))
	}
	if pkg.text("conda") != "" {
		return r.locked.pin(location, record.text("sha256"), record.text("md5"), at)
	}
	name, index := record.text("name"), record.text("index")
	host := hostOf(location)
	for _, candidate := range indexes[:min(len(indexes), maxFiles)] { // older locks do not name it
		if index == "" && hostOf(candidate) == host {
			index = candidate
		}
	}
	return r.locked.pipOnConda(pipPackage{name: name, version: record.text("version"), sha256: record.text("sha256"), index: index, location: location,
		editable: record.text("editable") == "true" || editable[normalKey(name)]}, at)
}

func hostOf(location string) string {
	_, rest, _ := strings.Cut(location, "://")
	host, _, _ := strings.Cut(rest, "/")
	return host
}

// manifest returns the manifest beside a lock, or nil.
func (r *pixiLockReader) manifest() (*pixiManifest, error) {
	own := pixiManifest{base: "pixi.toml"}
	if found, err := r.beside.decode("pixi.toml", &own); found || err != nil {
		return &own, err
	}
	var doc pixiProject
	if found, err := r.beside.decode("pyproject.toml", &doc); !found {
		return nil, err
	}
	return doc.manifest(), nil
}

// applySettings applies what only the manifest has, and returns the names of its editable packages.
func (r *pixiLockReader) applySettings(m *pixiManifest, environment string) map[string]bool {
	editable := map[string]bool{}
	if m == nil {
		r.file.warn(r.file.Path, "its manifest is not beside it, so activation variables and editable installs may be missing")
		return editable
	}
	r.file.Name = m.name(environment)
	for _, key := range []string{"activation", "pypi-dependencies", "target"} {
		if lookup(m.Environments[environment], key) != nil {
			r.file.warn(r.file.Path, "%q inside the manifest's environment is not read, so activation variables and editable installs may be missing; move it to a feature", key)
		}
	}
	features, _ := m.features(environment) // the lock decides, even if the manifest has changed
	for _, f := range slices.Backward(features) {
		for _, t := range f.targets() {
			for name, spec := range t.PyPI {
				table, _ := spec.(map[string]any)
				editable[normalKey(name)] = table["editable"] == true
			}
		}
	}
	return editable
}

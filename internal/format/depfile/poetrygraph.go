package depfile

import (
	"maps"
	"slices"
	"strings"
)

// poetryGraph is a lock of Poetry 1. As in Poetry, a name means the highest of its locked
// versions that satisfies everything that needs it.
type poetryGraph struct {
	file    *File
	markers *markers
	// versions are the packages of each name, the highest first.
	versions map[string][]*poetryVersion
	roots    []*poetryEdge
	selected poetrySelection
	// unlocked are the names that need no package in the lock. Those that are reached are set.
	unlocked map[string]bool
	// constraints has those that were parsed. An invalid one allows nothing.
	constraints map[string]constraint
}

// The work for one byte of a constraint, which can have a version in every second byte. One on Python also becomes a marker.
const constraintCost, pythonCost = 50, 500

type poetryVersion struct {
	*poetryPackage
	version pipVersion
	// edges has the dependencies of each extra, and the required ones under "".
	edges map[string][]*poetryEdge
	// fits is where the package supports the Python, and excluded where a dependency rules it out.
	fits, excluded ranges
	// supports gives fits once all markers are parsed.
	supports condition
}

// poetryEdge is a dependency.
type poetryEdge struct {
	name, at string
	// spec is a constraint, or a table with one.
	spec     any
	versions constraint
	extras   []string
	// extra is the value of "extra" in holds, unless the edge is a root.
	extra string
	root  bool
	holds condition
	cost  int
}

type poetryNode struct {
	version *poetryVersion
	extra   string
}

func newPoetryGraph(file *File, m *markers, s poetrySelection) *poetryGraph {
	return &poetryGraph{file: file, markers: m, versions: map[string][]*poetryVersion{}, selected: s, unlocked: map[string]bool{}, constraints: map[string]constraint{}}
}

// solve returns the ranges in which each package is installed. supported is the project's marker for Python.
func (g *poetryGraph) solve(lock *poetryLock, project *poetryProject, supported Entry) (map[*poetryPackage]ranges, error) {
	if lock.Metadata.Version == "1.1" { // Poetry 1.1 expects these in every environment
		g.unlocked = map[string]bool{"setuptools": false, "distribute": false, "pip": false, "wheel": false}
	}
	if err := g.addVersions(lock); err != nil {
		return nil, err
	}
	if err := g.addRoots(lock, project, supported.At); err != nil {
		return nil, err
	}
	wanted, err := g.markers.parse(supported.At, supported.Text)
	if err != nil {
		return nil, err
	}
	starts := g.markers.starts()
	within := wanted(scope{starts: starts}).and(allRanges(starts))
	for _, versions := range g.versions {
		for _, v := range versions {
			v.fits = v.supports(scope{starts: starts})
		}
	}
	for {
		reached, settled, err := g.walk(starts, within)
		if err != nil {
			return nil, err
		}
		if settled {
			return installedIn(reached, within, allRanges(starts)), nil
		}
	}
}

// installedIn leaves out the marker of a package that all supported versions of Python need.
func installedIn(reached map[poetryNode]ranges, supported, all ranges) map[*poetryPackage]ranges {
	installed := map[*poetryPackage]ranges{}
	for node, in := range reached {
		if node.extra != "" {
			continue
		}
		if in == supported {
			in = all
		}
		installed[node.version.poetryPackage] = in
	}
	return installed
}

func (g *poetryGraph) addVersions(lock *poetryLock) error {
	for _, pkg := range lock.Package {
		version, _ := parsePipVersion(pkg.Version) // an invalid one matters only among several
		v := &poetryVersion{poetryPackage: pkg, version: version, supports: constant(true), edges: map[string][]*poetryEdge{}}
		if err := g.addEdges(v); err != nil {
			return err
		}
		g.versions[normalKey(pkg.Name)] = append(g.versions[normalKey(pkg.Name)], v)
	}
	for _, name := range keys(g.versions) {
		if err := g.rank(g.versions[name]); err != nil {
			return err
		}
	}
	return nil
}

// rank prepares the choice between the versions of a package.
func (g *poetryGraph) rank(versions []*poetryVersion) error {
	if len(versions) == 1 {
		return nil
	}
	slices.SortStableFunc(versions, func(a, b *poetryVersion) int { return b.version.compare(a.version) })
	for _, v := range versions {
		if err := g.markers.budget.spend(pythonCost * len(v.Python)); err != nil {
			return err
		}
		marker, err := pythonMarker(v.at, v.Python)
		if err != nil {
			return err
		}
		if v.supports, err = g.markers.parse(v.at, marker); err != nil {
			return err
		}
	}
	return nil
}

// alternatives returns the specs of a dependency, which can have one for each platform.
func alternatives(spec any) []any {
	if list, ok := spec.([]any); ok {
		return list
	}
	return []any{spec}
}

func isOptional(spec any) bool { return lookup(spec, "optional") == true }

func (g *poetryGraph) addEdges(v *poetryVersion) error {
	inExtras := extrasByPackage(v.Extras)
	for _, name := range keys(v.Dependencies) {
		for _, spec := range alternatives(v.Dependencies[name]) {
			extras := []string{""}
			if isOptional(spec) || strings.Contains(field(spec, "markers"), "extra ==") {
				extras = inExtras[normalKey(name)]
			}
			for _, extra := range extras {
				e, err := g.edge(name, spec, v.at)
				if err != nil {
					return err
				}
				e.extra = extra
				v.edges[extra] = append(v.edges[extra], e)
			}
		}
	}
	return nil
}

// extrasByPackage returns for each package the extras that list it.
func extrasByPackage(extras map[string][]string) map[string][]string {
	out := map[string][]string{}
	for _, extra := range keys(extras) {
		normal := normalKey(extra)
		for _, requirement := range extras[extra] {
			name := normalName(requirement)
			out[name] = append(out[name], normal)
		}
	}
	return out
}

func (g *poetryGraph) addRoots(lock *poetryLock, project *poetryProject, at string) error {
	tool := project.Tool.Poetry
	main := maps.Clone(tool.Dependencies)
	delete(main, "python")
	tables := []map[string]any{main}
	if g.selected.groups["dev"] {
		tables = append(tables, tool.Dev)
	}
	for _, name := range keys(tool.Group) {
		if g.selected.groups[normalKey(name)] {
			tables = append(tables, tool.Group[name].Dependencies)
		}
	}
	requested := map[string]bool{}
	for name, extras := range extrasByPackage(lock.Extras) {
		requested[name] = slices.ContainsFunc(extras, func(extra string) bool { return g.selected.extras[extra] })
	}
	for _, table := range tables {
		if err := g.addRootTable(table, requested, at); err != nil {
			return err
		}
	}
	return nil
}

func (g *poetryGraph) addRootTable(table map[string]any, requested map[string]bool, at string) error {
	for _, name := range keys(table) {
		for _, spec := range alternatives(table[name]) {
			if isOptional(spec) && !requested[normalKey(name)] {
				continue
			}
			e, err := g.edge(name, spec, at)
			if err != nil {
				return err
			}
			e.root = true
			g.roots = append(g.roots, e)
		}
	}
	return nil
}

func (g *poetryGraph) edge(name string, spec any, at string) (*poetryEdge, error) {
	const perEdge = 20
	e := &poetryEdge{at: at, spec: spec, extras: texts(lookup(spec, "extras"))}
	e.cost = perEdge + len(name) + len(strings.Join(e.extras, "    ")) + len(textOr(spec, "version"))
	for _, key := range []string{"markers", "python", "platform", "source", "url"} {
		e.cost += len(field(spec, key))
	}
	if err := g.markers.budget.spend(e.cost + pythonCost*len(field(spec, "python"))); err != nil {
		return nil, err
	}
	var err error
	if e.versions, err = g.constraint(textOr(spec, "version")); err != nil {
		return nil, err
	}
	marker, err := poetryMarker(at, spec)
	if err != nil {
		return nil, err
	}
	e.name = normalKey(name)
	e.holds, err = g.markers.parse(at, marker)
	return e, err
}

// constraint parses each text once.
func (g *poetryGraph) constraint(text string) (constraint, error) {
	c, known := g.constraints[text]
	if known {
		return c, nil
	}
	if err := g.markers.budget.spend(constraintCost * len(text)); err != nil {
		return nil, err
	}
	g.constraints[text], _ = parseConstraint(text)
	return g.constraints[text], nil
}

// walk returns what the roots need. It is not settled if it excluded a version, which it may have followed before.
func (g *poetryGraph) walk(starts []python, within ranges) (reached map[poetryNode]ranges, settled bool, err error) {
	w := newWalk[poetryNode](g.roots, within)
	settled = true
	project := normalKey(g.file.Name) // a dependency may need it in turn
	var unsatisfied error
	err = w.run(func(e *poetryEdge, in ranges) error {
		if err := g.markers.budget.spend(e.cost * (1 + len(g.versions[e.name]))); err != nil {
			return err
		}
		in = in.and(e.holds(g.scope(e, starts)))
		for _, v := range g.versions[e.name] {
			chosen := in.and(v.fits).without(v.excluded)
			if chosen.empty() {
				continue
			}
			if len(g.versions[e.name]) > 1 && !e.allows(v) {
				v.excluded, settled = v.excluded.or(chosen), false
				continue
			}
			v.reach(w, e.extras, chosen)
			in = in.without(chosen)
		}
		if !in.empty() && e.name != project && unsatisfied == nil {
			unsatisfied = g.missing(e, starts, in)
		}
		return nil
	})
	if err == nil && settled {
		err = unsatisfied
	}
	return w.reached, settled, err
}

func (v *poetryVersion) reach(w *walk[poetryNode, *poetryEdge], extras []string, in ranges) {
	w.reach(poetryNode{version: v}, v.edges[""], in)
	for _, extra := range extras {
		extra = normalKey(extra)
		w.reach(poetryNode{v, extra}, v.edges[extra], in)
	}
}

func (g *poetryGraph) scope(e *poetryEdge, starts []python) scope {
	if e.root {
		return g.selected.scope(starts)
	}
	return poetrySelection{extras: map[string]bool{e.extra: true}}.scope(starts)
}

// missing returns the error for a dependency without a package, or nil if Poetry needs none.
func (g *poetryGraph) missing(e *poetryEdge, starts []python, in ranges) error {
	if reached, ok := g.unlocked[e.name]; ok {
		if !reached {
			g.file.warn(e.at, "the dependency %s is not installed, because Poetry 1.1 does not lock it; name it besides the file if it is missing", e.name)
		}
		g.unlocked[e.name] = true
		return nil
	}
	if len(g.versions[e.name]) == 0 {
		return refuse(e.at, poetryRemedy, "the dependency %.80q is not in the lock", e.name)
	}
	return refuse(e.at, "write the lock again with Poetry 2", "no locked version of %.80q fits where %.200s", e.name, versionMarker(starts, in))
}

// allows reports whether a package has the version and the source that the dependency names.
func (e *poetryEdge) allows(v *poetryVersion) bool {
	switch s, source := v.Source, field(e.spec, "source"); {
	case field(e.spec, "url") != "":
		return s.URL == field(e.spec, "url")
	case field(e.spec, "git") != "":
		return s.Type == "git"
	case field(e.spec, "path") != "":
		return s.Type == "directory" || s.Type == "file"
	case strings.EqualFold(source, "pypi") && s.Type != "":
		return false
	case source != "" && !strings.EqualFold(source, "pypi") && !strings.EqualFold(source, s.Reference):
		return false
	}
	return e.versions.allows(v.version)
}

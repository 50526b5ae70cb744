package depfile

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// uvGraph is a uv.lock with the chosen roots.
type uvGraph struct {
	lock    *uvLock
	path    string
	markers *markers
	budget  *budget
	// byID also has each package without its version, its source, or both.
	byID  map[uvID][]*uvPackage
	roots []*uvEdge
	// active are the chosen projects, extras and groups, as markers name them.
	active map[string]ranges
}

type uvID struct {
	name, version string
	source        uvSource
}

// conflictName is how a marker names an extra, a group or a project that conflicts with another.
func conflictName(project, extra, group string) string {
	kind := "project"
	if extra != "" {
		kind = "extra"
	} else if group != "" {
		kind = "group"
	}
	return kind + "-" + strconv.Itoa(len(project)) + "-" + project + prefixed("-", extra+group)
}

func (r *uvLockReader) graph(lock *uvLock, settings *uvSettings) (*uvGraph, error) {
	g := &uvGraph{lock: lock, path: r.file.Path, markers: newMarkers(r.locked.budget), budget: r.locked.budget, byID: map[uvID][]*uvPackage{}, active: map[string]ranges{}}
	for _, pkg := range lock.Package {
		for id := range map[uvID]bool{{name: pkg.Name}: true, {pkg.Name, pkg.Version, uvSource{}}: true, {pkg.Name, "", pkg.Source}: true, {pkg.Name, pkg.Version, pkg.Source}: true} {
			g.byID[id] = append(g.byID[id], pkg)
		}
	}
	for _, pkg := range lock.Package {
		lists := slices.AppendSeq(slices.Collect(maps.Values(pkg.Extras)), maps.Values(pkg.Groups))
		for _, e := range slices.Concat(append(lists, pkg.Dependencies)...) {
			if err := g.link(pkg.at, e); err != nil {
				return nil, err
			}
		}
	}
	return g, r.addRoots(g, settings)
}

func (g *uvGraph) link(at string, e *uvEdge) (err error) {
	found := g.byID[uvID{e.Name, e.Version, e.Source}]
	if len(found) != 1 {
		return refuse(at, "write the lock again with uv lock", "the dependency %.80q matches %d packages of the lock", e.Name, len(found))
	}
	e.to, e.cost = found[0], markerCost(e.Marker)
	e.holds, err = g.markers.parse(at, e.Marker)
	return err
}

// projects returns the project in the lock's directory, or else all members of the workspace.
func (r *uvLockReader) projects(lock *uvLock) []*uvPackage {
	var root, members []*uvPackage
	isMember := map[string]bool{}
	for _, name := range lock.Manifest.Members {
		isMember[name] = true
	}
	for _, pkg := range lock.Package {
		switch dir := cmp.Or(pkg.Source.Editable, pkg.Source.Virtual, pkg.Source.Directory); {
		case dir == ".":
			r.file.Name, root = pkg.Name, append(root, pkg)
		case dir != "" && isMember[pkg.Name]:
			members = append(members, pkg)
		}
	}
	if r.choice.flag(optAllPackages) || root == nil {
		return append(root, members...)
	}
	return root
}

func (r *uvLockReader) addRoots(g *uvGraph, settings *uvSettings) error {
	projects := r.projects(g.lock)
	haveExtras, haveGroups := []string(nil), keys(g.lock.Manifest.Groups)
	for _, pkg := range projects {
		haveExtras = append(append(haveExtras, keys(pkg.Extras)...), pkg.Metadata.Extras...)
		haveGroups = append(append(haveGroups, keys(pkg.Groups)...), keys(pkg.Metadata.Groups)...)
	}
	extras, err := r.choice.chosenOf(optExtra, haveExtras)
	if err != nil {
		return err
	}
	groups, err := r.groups(haveGroups, settings)
	if err != nil {
		return err
	}
	for _, pkg := range projects {
		g.addProject(pkg, extras, groups)
	}
	if err := g.addRequirements(groups); err != nil || len(g.roots) > 0 || len(g.lock.Package) == 0 || len(haveGroups) > 0 {
		return err
	}
	return refuse(r.file.Path, "write the lock again with uv lock", "has packages, but no project that needs them")
}

// groups returns the chosen groups with the project's default ones.
func (r *uvLockReader) groups(have []string, settings *uvSettings) (map[string]bool, error) {
	names, err := r.choice.chosenOf(optGroup, have)
	switch defaults := cmp.Or(settings, &uvSettings{}).DefaultGroups; {
	case r.choice.flag(optNoDefaultGroups):
	case defaults == nil:
		names = append(names, "dev")
		if settings == nil && slices.ContainsFunc(have, func(name string) bool { return name != "dev" }) {
			r.file.warn(r.file.Path, "pyproject.toml is not beside it, so dev is taken as the only default group")
		}
	case defaults == "all":
		names = have
	default:
		names = append(names, texts(defaults)...)
	}
	groups := map[string]bool{}
	for _, name := range names {
		groups[normalKey(name)] = true
	}
	return groups, err
}

func (g *uvGraph) addProject(pkg *uvPackage, extras []string, groups map[string]bool) {
	g.active[conflictName(pkg.Name, "", "")] = everywhere
	g.roots = append(g.roots, &uvEdge{Extra: extras, to: pkg, holds: constant(true)})
	for _, name := range keys(pkg.Groups) {
		if groups[name] {
			g.active[conflictName(pkg.Name, "", name)] = everywhere
			g.roots = append(g.roots, pkg.Groups[name]...)
		}
	}
}

// addRequirements adds the manifest's own. Each is for the version whose fork applies.
func (g *uvGraph) addRequirements(groups map[string]bool) error {
	requirements := g.lock.Manifest.Requirements
	for _, name := range keys(g.lock.Manifest.Groups) {
		if groups[name] {
			requirements = append(requirements, g.lock.Manifest.Groups[name]...)
		}
	}
	forks, size := map[*uvPackage]condition{}, 0
	for _, r := range requirements {
		wanted, err := g.markers.parse(g.path, r.Marker)
		if err != nil {
			return err
		}
		for _, pkg := range g.byID[uvID{name: r.Name}] {
			if forks[pkg] == nil {
				if forks[pkg], err = g.markers.anyOf(pkg.at, pkg.Forks); err != nil {
					return err
				}
			}
			cost := markerCost(r.Marker)
			for _, fork := range pkg.Forks {
				size += len(fork)
				cost += markerCost(fork)
			}
			if size += len(r.Marker) + len(strings.Join(r.Extras, " ")); len(g.roots) > maxLines || size > MaxBytes { // each root evaluates all three
				return tooManyLines(g.path)
			}
			g.roots = append(g.roots, &uvEdge{Extra: r.Extras, to: pkg, holds: both(wanted, forks[pkg]), cost: cost})
		}
	}
	return nil
}

// installed returns for each package the ranges of Python in which it is installed.
func (g *uvGraph) installed(starts []python) (map[*uvPackage]ranges, error) {
	if len(g.lock.Conflicts) > 0 { // as in uv, a first pass finds the extras that markers test
		if _, err := g.walk(starts, true); err != nil {
			return nil, err
		}
		if err := g.checkConflicts(); err != nil {
			return nil, err
		}
	}
	reached, err := g.walk(starts, false)
	out := map[*uvPackage]ranges{}
	for node, in := range reached {
		out[node.pkg] = out[node.pkg].or(in)
	}
	return out, err
}

// uvNode is a package, or one of its extras.
type uvNode struct {
	pkg   *uvPackage
	extra string
}

// walk returns what the roots need. With activate, it adds the extras that it reaches to g.active.
func (g *uvGraph) walk(starts []python, activate bool) (map[uvNode]ranges, error) {
	w := newWalk[uvNode](g.roots, allRanges(starts))
	var own map[string]ranges // the extras of the current edge, which its marker may test
	s := scope{starts, func(name string) ranges { return g.active[name].or(own[name]) }}
	err := w.run(func(e *uvEdge, in ranges) error {
		if err := g.budget.spend(e.work()); err != nil {
			return err
		}
		if activate {
			own = e.conflictNames()
		}
		in = in.and(e.holds(s))
		if in.empty() {
			return nil
		}
		for name := range own {
			g.active[name] = g.active[name].or(in)
		}
		w.reach(uvNode{pkg: e.to}, e.to.Dependencies, in)
		for _, extra := range e.Extra {
			w.reach(uvNode{e.to, extra}, e.to.Extras[extra], in)
		}
		return nil
	})
	return w.reached, err
}

// work is the cost of following the edge once.
func (e *uvEdge) work() int {
	const perNode = 4
	units := perNode + e.cost
	for _, extra := range e.Extra {
		units += perNode + markerCost(e.to.Name) + markerCost(extra)
	}
	return units
}

func (e *uvEdge) conflictNames() map[string]ranges {
	if len(e.Extra) == 0 {
		return nil
	}
	names := make(map[string]ranges, len(e.Extra))
	for _, extra := range e.Extra {
		names[conflictName(e.to.Name, extra, "")] = everywhere
	}
	return names
}

// checkConflicts refuses a choice with two members of a conflict, in any range.
func (g *uvGraph) checkConflicts() error {
	for _, set := range g.lock.Conflicts {
		var once, twice ranges
		for _, c := range set {
			in := g.active[conflictName(c.Package, c.Extra, c.Group)]
			twice = twice.or(once.and(in))
			once = once.or(in)
		}
		if twice.empty() {
			continue
		}
		var chosen []string
		for _, c := range set {
			if !g.active[conflictName(c.Package, c.Extra, c.Group)].and(twice).empty() {
				chosen = append(chosen, cmp.Or(prefixed("extra ", c.Extra)+prefixed("group ", c.Group), "project "+c.Package))
			}
		}
		return refuse(g.path, "choose one; "+optNoDefaultGroups+" leaves out the default groups", "declares a conflict between: %s", listed(chosen))
	}
	return nil
}

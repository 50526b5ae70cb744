package filecopy

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/format/makefile"
)

// unsyncedSources describes the destination's possible sources that a sync never touches: those that
// are ignored, and those outside its directory.
type unsyncedSources struct {
	// newest is the latest of their times.
	newest time.Time
	// unseen is set if a rule has a prerequisite whose time is unknown, such as one outside the project.
	unseen bool
}

// mayOutdate reports whether an entry may be an output that is older than one of the sources.
func (u unsyncedSources) mayOutdate(pr *project, s *step) bool {
	if u.unseen && pr.names(s.path) {
		return true
	}
	return !s.order.After(u.newest) && pr.mayBuild(s.path)
}

// unsyncedSearch walks one tree of the destination. Its paths are relative to the project.
type unsyncedSearch struct {
	*project
	found *unsyncedSources
	// planned has the entries that the sync copies, deletes or has found equal.
	planned map[string]bool
	// tree has its top at base.
	tree side
	base string
	// localNames has the entries of the local directories that were listed.
	localNames map[string][]string
}

func (pr *project) findUnsynced(ctx context.Context) unsyncedSources {
	p := pr.planner
	found := unsyncedSources{unseen: pr.targets.NeedsOutside()}
	s := unsyncedSearch{project: pr, found: &found, planned: map[string]bool{}, tree: p.dest, base: pr.synced, localNames: map[string][]string{}}
	for _, c := range slices.Concat(p.copies, p.deletions, p.unchanged, p.dirs) {
		s.planned[path.Join(pr.synced, c.path)] = true
	}
	s.walk(ctx, s.base, s.tree.top, s.tree.above, false)
	if pr.synced != "." {
		s.tree = pr.dest
		s.base = "."
		s.walk(ctx, s.base, s.tree.top, s.tree.above, false)
	}
	return found
}

// walk searches a directory, which is itself outside the sync if unsynced is set.
func (s unsyncedSearch) walk(ctx context.Context, at string, dir *node, above scope, unsynced bool) {
	if dir == nil {
		return
	}
	if dir.children == nil && s.targets.MayNeedBelow(at) {
		inTree, _ := relative(s.base, at)
		dir = &node{mode: dir.mode}       // the comparison's tree stays as it is
		_ = s.tree.read(ctx, inTree, dir) // a sync does not fail for a directory that it ignores
	}
	in := above.with(dir)
	for name, child := range dir.children {
		file := path.Join(at, name)
		named := s.targets.Needs(file) || s.targets.NeedsBelow(file)
		isOutside := !isBelow(file, s.synced) && !isBelow(s.synced, file)
		isIgnored := isBelow(file, s.synced) && in.ignores(name, child.isDir()) && !s.planned[file]
		leavesSync := !unsynced && (isOutside || isIgnored)
		switch {
		case file == s.synced, in.sensitive(name, child):
			continue
		case child.mode.Type() == fs.ModeSymlink:
			leadsOut := path.IsAbs(child.target) || !s.planned[path.Join(at, child.target)]
			s.found.unseen = s.found.unseen || named && leadsOut
			continue
		case named:
		case child.isDir() && holdsState(name), leavesSync && !s.sourceMayHave(file):
			continue
		}
		if (unsynced || leavesSync) && s.mayBeSource(file, child) {
			s.found.newest = later(s.found.newest, child.modified)
		}
		if child.isDir() {
			s.walk(ctx, file, child, in.enter(name), unsynced || leavesSync)
		}
	}
}

// holdsState reports whether programs such as git, Snakemake and Python keep their own files in a directory.
func holdsState(name string) bool { return strings.HasPrefix(name, ".") || name == "__pycache__" }

func (s unsyncedSearch) mayBeSource(file string, n *node) bool {
	if s.targets.Needs(file) {
		return true
	}
	return !n.isDir() && s.targets.MayNeed(file) && !s.targets.Names(file)
}

// sourceMayHave is false if an upload's side has neither an entry nor one with its suffix beside it. No uploaded
// file can have been built from such an entry. It is probably an output, which must not hold back an uploaded source.
func (s unsyncedSearch) sourceMayHave(file string) bool {
	if !s.planner.upload {
		return true
	}
	dir, suffix := path.Dir(file), path.Ext(file)
	if _, listed := s.localNames[dir]; !listed {
		s.localNames[dir] = makefile.Dir{Root: s.local.dir}.Names(dir)
	}
	return slices.ContainsFunc(s.localNames[dir], func(name string) bool {
		return name == path.Base(file) || suffix != "" && path.Ext(name) == suffix
	})
}

package filecopy

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"
)

// destTimes describes the destination's files that a sync does not write, including ignored ones and those outside its directory.
type destTimes struct {
	// newestOutput and newestSource are the latest times of those that a rule may build, and may need.
	newestOutput, newestSource time.Time
	// newestInput is the latest time of all, apart from the outputs that no rule needs.
	newestInput time.Time
	// outputs has the times of those that a rule builds, by their paths in the project.
	outputs map[string]time.Time
	// sources has the times of those that a rule may need, likewise.
	sources changedEntries
	// unseen is set if a rule may have a prerequisite whose time is unknown, such as one outside the project.
	unseen bool
	// unseenOutputs is set if a rule may have such a target, so that newestOutput may be too early.
	unseenOutputs bool
}

// cannotOutdate reports whether a new time is safe for a copied entry even if that is an output.
func (d destTimes) cannotOutdate(s *step) bool { return !d.unseen && s.time.After(d.newestSource) }

// hasSourceAfter reports whether a prerequisite may be newer than a time.
func (d destTimes) hasSourceAfter(t time.Time) bool { return d.unseen || d.newestSource.After(t) }

// destSurvey walks one tree of the destination. Its paths are relative to the project.
type destSurvey struct {
	*project
	found *destTimes
	// replaced has the entries that the sync copies or deletes.
	replaced map[string]bool
	// tree has its top at base.
	tree side
	base string
}

func (pr *project) survey(ctx context.Context) destTimes {
	p := pr.planner
	found := destTimes{unseen: pr.targets.NeedsOutside() || pr.targets.NeedsUnknown(), outputs: map[string]time.Time{}}
	found.unseenOutputs = pr.targets.NamesOutside()
	found.sources = newChangedEntries()
	s := destSurvey{project: pr, found: &found, replaced: map[string]bool{}, tree: p.dest, base: pr.synced}
	for _, c := range slices.Concat(p.copies, p.deletions) {
		s.replaced[path.Join(pr.synced, c.path)] = true
	}
	for _, c := range p.unchanged {
		if pr.mayNeed(c.path) {
			found.newestSource = later(found.newestSource, c.from.modified)
		}
	}
	s.walk(ctx, s.base, s.tree.top)
	if pr.synced != "." {
		found.unseen = found.unseen || pr.above.top == nil
		found.unseenOutputs = found.unseenOutputs || pr.above.top == nil
		s.tree = pr.above
		s.base = "."
		s.walk(ctx, s.base, s.tree.top)
	}
	return found
}

func (s destSurvey) walk(ctx context.Context, at string, dir *node) {
	if dir == nil {
		return
	}
	if dir.children == nil && !dir.private && s.mayMatterBelow(at) {
		inTree, _ := relative(s.base, at)
		dir = &node{mode: dir.mode}       // the comparison's tree stays as it is
		_ = s.tree.read(ctx, inTree, dir) // a sync does not fail for a directory that it ignores
	}
	hidesPrerequisites := dir.children == nil && s.targets.MayNeedBelow(at)
	s.found.unseen = s.found.unseen || hidesPrerequisites
	hidesOutputs := dir.children == nil && s.targets.MayBuildBelow(at)
	s.found.unseenOutputs = s.found.unseenOutputs || hidesOutputs
	for name, child := range dir.children {
		file := path.Join(at, name)
		isNeeded := s.targets.Needs(file) || s.targets.NeedsBelow(file)
		isBuilt := s.targets.Names(file) || s.targets.NamesBelow(file)
		switch {
		case file == s.synced, s.replaced[file], s.leadsToSynced(file):
		case child.mode.Type() == fs.ModeSymlink, child.private:
			s.found.unseen = s.found.unseen || isNeeded || s.targets.MayNeedBelow(file)
			mayHideOutputs := s.targets.MayNeedBelow(file) && s.targets.MayBuildBelow(file)
			s.found.unseenOutputs = s.found.unseenOutputs || isBuilt || mayHideOutputs
		case child.isDir() && holdsState(name) && !isNeeded && !isBuilt:
		default:
			s.add(file, child)
			if child.isDir() {
				s.walk(ctx, file, child)
			}
		}
	}
}

// leadsToSynced reports whether a file is a symlink that ends in the synced directory. The survey then meets what is behind it.
func (s destSurvey) leadsToSynced(file string) bool {
	if _, isLink := s.targets.links.texts[file]; !isLink {
		return false
	}
	end, inside := s.targets.links.resolve(file)
	_, isSynced := relative(s.synced, end)
	return inside && isSynced
}

func (s destSurvey) mayMatterBelow(dir string) bool {
	sourcesMatter := !s.found.unseen && s.targets.MayNeedBelow(dir)
	return sourcesMatter || s.targets.MayBuildBelow(dir)
}

// holdsState reports whether programs such as git, Snakemake and Python keep their own files in a directory.
func holdsState(name string) bool { return strings.HasPrefix(name, ".") || name == "__pycache__" }

// add takes a directory's time only if a rule names the directory.
func (s destSurvey) add(file string, n *node) {
	mayBeBuiltFile := !n.isDir() && s.targets.Match(file)
	if mayBeBuiltFile || s.targets.Names(file) {
		s.found.newestOutput = later(s.found.newestOutput, n.modified)
	}
	if s.targets.Names(file) {
		s.found.outputs[file] = n.modified
	}
	mayBeNeededFile := !n.isDir() && s.targets.MayNeed(file)
	if mayBeNeededFile || s.targets.Needs(file) {
		s.found.newestSource = later(s.found.newestSource, n.modified)
		s.found.sources.add(file, n.modified)
	}
	mayBeInputFile := !n.isDir() && !s.targets.IsFinal(file)
	isInput := s.targets.Needs(file) && s.targets.MayBeInput(file)
	if mayBeInputFile || isInput {
		s.found.newestInput = later(s.found.newestInput, n.modified)
	}
}

// changedEntries has the makefile.Times of some entries of a project.
type changedEntries struct {
	times map[string]time.Time
	names map[string][]string
	// listed has the paths in names.
	listed map[string]bool
}

func newChangedEntries() changedEntries {
	return changedEntries{times: map[string]time.Time{}, names: map[string][]string{}, listed: map[string]bool{}}
}

func (c changedEntries) Names(dir string) []string  { return c.names[dir] }
func (c changedEntries) Time(file string) time.Time { return c.times[file] }

func (c changedEntries) add(file string, modified time.Time) {
	c.times[file] = modified
	for ; file != "." && !c.listed[file]; file = path.Dir(file) {
		c.listed[file] = true
		c.names[path.Dir(file)] = append(c.names[path.Dir(file)], path.Base(file))
	}
}

// ownChanges returns the destination's entries that still differ from the source's after the sync, apart from ignored ones.
// A directory differs if it has an entry that the source lacks.
func (pr *project) ownChanges() changedEntries {
	p := pr.planner
	own := newChangedEntries()
	settled := map[string]bool{}
	for _, s := range slices.Concat(p.copies, p.deletions, p.unchanged, p.dirs) {
		settled[s.path] = true
	}
	p.dest.top.walkSynced(".", p.dest.above, func(at string, n *node) {
		if settled[at] {
			return
		}
		own.add(path.Join(pr.synced, at), n.modified)
		if dir := path.Dir(at); p.source.top.lacks(at) {
			own.add(path.Join(pr.synced, dir), p.dest.top.at(dir).modified)
		}
	})
	return own
}

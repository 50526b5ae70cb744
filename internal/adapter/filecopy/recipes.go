package filecopy

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// followRecipes handles the targets that the destination has written since the last sync. Any change that the sync brings can
// alter what their recipes do, whatever the rules say: a script can read its settings from a .csv file, or its prompt from a .md file.
// rsync would bring back the source's outdated target, and make would run the new recipe.
//
// An equal target gets the source's time, as with rsync, even if the sync brings nothing: a failed recipe may have rewritten it.
// A target that the sync keeps may be a hand edit, so it only gets a warning.
func (t *timing) followRecipes() {
	rest := t.followNamedTargets()
	for _, s := range t.shared {
		if !t.project.names(s.path) {
			rest = append(rest, s)
		}
	}
	t.takeSourceTimes(rest)
}

// followNamedTargets returns the equal targets that no known rule would outdate at the source's time.
func (t *timing) followNamedTargets() (rest []*step) {
	if !t.hasBuildFiles {
		return nil
	}
	changes := t.arrivingChanges()
	targets := t.targetsNewerAtDest()
	if len(targets) == 0 {
		return nil
	}
	atSource := map[string]time.Time{}
	for file, s := range targets {
		if s.from != nil {
			atSource[file] = s.from.modified
		}
	}
	current := except(targets, t.rebuiltAtDest(targets))
	outdatedByCopy := t.project.targets.NewerPrerequisites(atSource, t.plannedTimes())
	// A prerequisite that an earlier sync has renewed is newer only at the destination.
	outdatedAtSource := t.project.targets.NewerPrerequisites(atSource, t.sourceTimes())
	mayBeOutdated := t.mayBeOutdated(atSource)
	var missed []*step
	hasOutdated := false
	for file, s := range current {
		isEqual := s.from != nil && s.from.version().same(s.to.version())
		isOutdated := !outdatedByCopy[file].IsZero() && !outdatedAtSource[file].IsZero()
		mayNeedFiles := t.project.targets.MayDepend(file) || t.survey().unseen
		switch {
		case s.to.isDir() && t.source.top.at(s.path).isDir() && !mayNeedFiles: // make would not rebuild it after rsync either
		case isEqual && isOutdated:
			s.time = s.from.modified
			hasOutdated = true
		case len(changes) == 0 && t.listsAsSkipped(s.path):
		case !isEqual, mayBeOutdated[file], t.survey().hasSourceAfter(s.from.modified):
			missed = append(missed, t.forWarning(s))
		default:
			rest = append(rest, s)
		}
	}
	if hasOutdated {
		t.warn("some outputs get the source's older time, so make may rebuild these kept files; save any hand edit first", t.keptTargets())
	}
	cause := "if their recipes have failed"
	if len(changes) > 0 {
		cause += ", or read " + firstNames(changes) + " without a rule that says so"
	}
	t.warn(cause+", run make -B at the destination for these outputs", missed)
	return rest
}

func (t *timing) keptTargets() []*step {
	return slices.DeleteFunc(t.keptOutputs(), func(s *step) bool { return !t.project.names(s.path) })
}

// forWarning returns a step that warn names even if it is a directory.
func (t *timing) forWarning(s *step) *step {
	if s.path == "." {
		return &step{path: t.project.synced}
	}
	return &step{path: s.path}
}

// targetsNewerAtDest returns the kept and the equal targets that the destination has written last, by their paths in the project.
// They include those that the source lacks, if rsync would delete them. A directory is such a target if the sync keeps a file in it.
func (t *timing) targetsNewerAtDest() map[string]*step {
	candidates := slices.Concat(t.keptOutputs(), t.shared)
	for _, at := range t.report.Edited {
		if t.Delete && t.source.top.at(at) == nil {
			candidates = append(candidates, &step{path: at, to: t.dest.top.at(at)})
		}
	}
	targets := map[string]*step{}
	for _, s := range candidates {
		if s.to == nil {
			continue
		}
		if s.from != nil && !s.to.modified.After(s.from.modified) {
			continue
		}
		switch {
		case !t.project.names(s.path):
			s = t.directoryTarget(s)
		case !s.to.mode.IsRegular(): // it only gets a warning
			s = &step{path: s.path, to: s.to}
		}
		if s != nil {
			targets[path.Join(t.project.synced, s.path)] = s
		}
	}
	return targets
}

// listsAsSkipped reports whether the sync's report names an entry, or one below it.
func (t *timing) listsAsSkipped(entry string) bool {
	return slices.ContainsFunc(t.report.Edited, func(at string) bool { return entry == "." || at == entry || strings.HasPrefix(at, entry+"/") })
}

// directoryTarget returns the nearest target above a kept file. It returns nil if there is none, or the file is equal on both sides.
func (t *timing) directoryTarget(file *step) *step {
	isEqual := file.from != nil && file.from.version().same(file.to.version())
	if isEqual || file.to.isDir() {
		return nil
	}
	for dir := path.Dir(file.path); dir != "."; dir = path.Dir(dir) {
		if t.project.names(dir) {
			return &step{path: dir, to: t.dest.top.at(dir)}
		}
	}
	return nil
}

// rebuiltAtDest returns those of some targets that known rules outdate after the sync, directly or through each other.
func (t *timing) rebuiltAtDest(targets map[string]*step) map[string]time.Time {
	now := time.Now()
	prerequisites := t.plannedTimes()
	for _, s := range t.changed {
		if s.renews {
			prerequisites.add(path.Join(t.project.synced, s.path), now)
		}
	}
	rest := maps.Clone(t.survey().outputs)
	for file, s := range targets {
		rest[file] = s.to.modified
	}
	rebuilt := map[string]time.Time{}
	for {
		next := t.project.targets.NewerPrerequisites(rest, prerequisites)
		if len(next) == 0 {
			return rebuilt
		}
		for file := range next {
			delete(rest, file)
			rebuilt[file] = now
			prerequisites.add(file, now)
		}
	}
}

// mayBeOutdated reports for each of some targets whether make might rebuild it at the destination, if it had the given time.
func (t *timing) mayBeOutdated(targets map[string]time.Time) map[string]bool {
	rules := t.project.targets
	atSource := rules.NewerPrerequisites(targets, t.sourceTimes())
	atDest := rules.NewerPrerequisites(targets, t.project.ownChanges())
	uncertain := rules.Uncertain(maps.Keys(targets))
	outdated := map[string]bool{}
	for file := range targets {
		_, isUncertain := uncertain[file]
		outdated[file] = isUncertain || !atSource[file].IsZero() || !atDest[file].IsZero()
	}
	return outdated
}

// arrivingChanges returns the files and symlinks that the sync copies or deletes.
func (t *timing) arrivingChanges() (paths []string) {
	for _, s := range t.copies {
		if !s.from.isDir() {
			paths = append(paths, s.path)
		}
	}
	for _, s := range t.deletions {
		if !s.to.isDir() {
			paths = append(paths, s.path)
		}
	}
	slices.Sort(paths)
	return paths
}

package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"
)

// followRecipes handles the targets that the destination has written since the last sync. Any change that the sync brings can
// alter what their recipes do, whatever the rules say: a script can read its settings from a .csv file, or its prompt from a .md file.
// rsync would bring back the source's outdated target, and make would run the new recipe.
//
// An equal target gets the source's time, as with rsync. A target that the sync keeps may be a hand edit, so it only gets a warning.
func (t *timing) followRecipes() {
	if !t.hasBuildFiles {
		return
	}
	changes := t.arrivingChanges()
	if len(changes) == 0 {
		return
	}
	remedy := "if their recipes have failed, or read " + firstNames(changes) + " without a rule that says so, run make -B at the destination"
	targets, others := t.targetsAmong(t.newerAtDest())
	t.warn("a rule may build these files through a symlink; "+remedy, t.mayBeLinked(others))
	if len(targets) == 0 {
		return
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
	hasPrerequisites := t.mayBeOutdated(withoutTimes(current))
	var missed []*step
	for file, s := range current {
		isEqual := s.from != nil && s.from.version().same(s.to.version())
		isOutdated := !outdatedByCopy[file].IsZero() && !outdatedAtSource[file].IsZero()
		switch {
		case s.to.isDir() && t.source.top.at(s.path).isDir() && !hasPrerequisites[file]: // make would not rebuild it after rsync either
		case isEqual && isOutdated:
			s.time = s.from.modified
		case !isEqual, mayBeOutdated[file]:
			missed = append(missed, s)
		}
	}
	t.warn(remedy+" for these outputs", missed)
}

// newerAtDest returns the kept and the equal entries that the destination has written last.
// They include those that the source lacks, if rsync would delete them.
func (t *timing) newerAtDest() []*step {
	entries := slices.Clone(t.shared)
	for _, s := range t.keptFiles() {
		entries = append(entries, &s)
	}
	for _, at := range t.report.Edited {
		if t.Delete && t.source.top.at(at) == nil {
			entries = append(entries, &step{path: at, to: t.dest.top.at(at)})
		}
	}
	return slices.DeleteFunc(entries, func(s *step) bool {
		return s.to == nil || s.from != nil && !s.to.modified.After(s.from.modified)
	})
}

// targetsAmong returns the targets by their paths in the project, and the other entries.
// A directory is such a target if the sync keeps a file in it.
func (t *timing) targetsAmong(entries []*step) (targets map[string]*step, others []*step) {
	targets = map[string]*step{}
	for _, s := range entries {
		target := s
		switch {
		case !t.project.names(s.path):
			target = t.directoryTarget(s)
		case !s.to.mode.IsRegular(): // it only gets a warning
			target = &step{path: s.path, to: s.to}
		}
		if target == nil {
			others = append(others, s)
		} else {
			targets[path.Join(t.project.synced, target.path)] = target
		}
	}
	return targets, others
}

// mayBeLinked returns those entries that a rule may build under another name, through a symlink.
// Skerry does not follow symlinks, because one can leave the tree and come back.
func (t *timing) mayBeLinked(entries []*step) (linked []*step) {
	for _, s := range entries {
		if s.path == "." || t.record.shared(s.path).Renewed == s.to.modified.UnixNano() {
			continue
		}
		looksLikeOutput := !s.to.isDir() && !t.project.isSource(s.path)
		if dest := t.survey(); dest.linksToTargets || dest.hasSymlinks && looksLikeOutput {
			linked = append(linked, &step{path: s.path, to: s.to})
		}
	}
	return linked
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

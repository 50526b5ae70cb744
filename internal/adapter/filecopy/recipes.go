package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"
)

// followRecipes handles a copied file that can change what a recipe does, although no rule needs it. The destination may have
// run the old recipe since the last sync. rsync would bring back the source's outdated target, and make would run the new recipe.
//
// An equal target gets the source's time, as with rsync. A target that the sync keeps may be a hand edit, so it only gets a warning.
func (t *timing) followRecipes() {
	if !t.hasBuildFiles {
		return
	}
	targets := t.targetsNewerAtDest()
	if len(targets) == 0 {
		return
	}
	parts := t.arrivingRecipeParts()
	if len(parts) == 0 {
		return
	}
	atSource, atDest := map[string]time.Time{}, map[string]time.Time{}
	for file, s := range targets {
		atSource[file] = s.from.modified
		atDest[file] = s.to.modified
	}
	sourceTimes := t.sourceTimes()
	current := except(targets, t.project.targets.NewerPrerequisites(atDest, sourceTimes))
	outdated := t.project.targets.NewerPrerequisites(atSource, sourceTimes)
	outdatedByCopy := t.project.targets.NewerPrerequisites(atSource, t.plannedTimes())
	uncertain := t.project.targets.Uncertain(maps.Keys(current))
	var missed []*step
	for file, s := range current {
		_, isUncertain := uncertain[file]
		switch {
		case !outdatedByCopy[file].IsZero() && s.from.version().same(s.to.version()):
			s.time = s.from.modified
		case !outdated[file].IsZero(), isUncertain:
			missed = append(missed, s)
		}
	}
	t.warn("make may not rebuild these outputs for the change of "+firstNames(parts)+"; delete them at the destination if their recipe has changed or failed", missed)
}

// targetsNewerAtDest returns the kept and the equal targets that the destination has written last, by their paths in the project.
func (t *timing) targetsNewerAtDest() map[string]*step {
	targets := map[string]*step{}
	for _, s := range slices.Concat(t.keptOutputs(), t.shared) {
		isNewer := s.to != nil && s.to.mode.IsRegular() && s.to.modified.After(s.from.modified)
		if isNewer && t.project.names(s.path) {
			targets[path.Join(t.project.synced, s.path)] = s
		}
	}
	return targets
}

// arrivingRecipeParts returns the copied files that a recipe may read, although no known rule needs or builds them.
// A file's name says nothing about that: a script can read its settings from a .csv file, or its prompt from a .md file.
func (t *timing) arrivingRecipeParts() (paths []string) {
	for _, s := range t.changed {
		if !s.from.isDir() && !t.project.needs(s.path) && !t.project.names(s.path) {
			paths = append(paths, s.path)
		}
	}
	slices.Sort(paths)
	return paths
}

package filecopy

import (
	"path"
	"slices"
	"time"

	"skerry.internal/internal/format/makefile"
)

// A sync keeps the destination's own changes, where rsync would replace them with the source's versions.
// The functions of this file find the arriving outputs that may not fit those kept files.
// Their outputs are keyed by the paths in the project.

// withoutSideFiles finds the outputs whose recipe may also have written a file that the sync keeps, as the recipe of a stamp
// or a log does. It returns the time of a prerequisite for each, and warns.
func (t *timing) withoutSideFiles(outputs map[string]*step) map[string]time.Time {
	if len(t.report.Edited) == 0 {
		return nil
	}
	atSource := t.sourceTimes()
	newest, newestRewritten, kept := t.sideFiles(atSource)
	written := map[string]time.Time{}
	for file, s := range outputs {
		sideFile := newestRewritten
		if t.mayDifferAtDest(s) {
			sideFile = newest
		}
		if !sideFile.IsZero() {
			written[file] = sideFile
		}
	}
	// The last run of a recipe has not written a file that is older than one of its prerequisites.
	for file := range t.project.targets.NewerPrerequisites(written, atSource) {
		delete(written, file)
	}
	if len(written) == 0 {
		return nil
	}
	t.warn("make may rebuild the copied outputs, because their recipes may also write these files, which only the destination has changed or deleted", kept)
	return t.project.targets.NewerPrerequisites(withoutTimes(written), t.plannedTimes())
}

// sideFiles returns the kept entries that no rule builds, and the source's latest time of them.
// newestRewritten counts only those that the source has written again after the destination's change.
func (t *timing) sideFiles(atSource changedEntries) (newest, newestRewritten time.Time, kept []*step) {
	candidates := map[string]*step{}
	for _, at := range t.report.Edited {
		if from := t.source.top.at(at); from != nil {
			candidates[path.Join(t.project.synced, at)] = &step{path: at, from: from, to: t.dest.top.at(at)}
		}
	}
	hasRecipe := t.project.targets.NewerPrerequisites(withoutTimes(candidates), atSource)
	for file, s := range candidates {
		isRewritten := s.to != nil && s.isNewerAtSource()
		isEditedSource := t.project.isSource(s.path) && !isRewritten
		if _, isBuilt := hasRecipe[file]; isBuilt || isEditedSource {
			continue
		}
		kept = append(kept, s)
		newest = later(newest, s.from.modified)
		if isRewritten {
			newestRewritten = later(newestRewritten, s.from.modified)
		}
	}
	return newest, newestRewritten, kept
}

// mayDifferAtDest reports whether the destination may have built or deleted an output since the last sync.
func (t *timing) mayDifferAtDest(s *step) bool {
	if s.to == nil {
		return t.record.shared(s.path).exists()
	}
	return t.overwrites[s.path] || s.from.version().same(s.to.version())
}

// withoutOwnEdits takes the outputs that no known rule outdates. If only make can compute a prerequisite, they may need a
// file that the destination has edited. It returns the time of an edited header for each object file, and warns of the rest.
func (t *timing) withoutOwnEdits(outputs map[string]*step, own changedEntries) map[string]time.Time {
	if !t.project.targets.NeedsUnknown() {
		return nil
	}
	var newestOutput, newestHeader time.Time
	objects := map[string]time.Time{}
	for file, s := range outputs {
		newestOutput = later(newestOutput, s.time)
		if makefile.IsObject(file) {
			objects[file] = time.Time{}
		}
	}
	var hidden []*step
	for file, modified := range own.times {
		at, _ := relative(t.project.synced, file)
		older := t.source.top.at(at)
		switch {
		case older == nil || !older.mode.IsRegular() || t.project.names(at):
		case makefile.IsHeader(file) && len(objects) > 0:
			newestHeader = later(newestHeader, modified)
		case !t.project.needs(at) && modified.Before(newestOutput):
			hidden = append(hidden, &step{path: at, from: older})
		}
	}
	t.warn("make may miss the destination's own changes, because the copied outputs are newer; touch those that are sources", hidden)
	if newestHeader.IsZero() {
		return nil
	}
	compiled := t.project.targets.NewerPrerequisites(objects, t.plannedTimes())
	for file := range compiled {
		compiled[file] = newestHeader
	}
	return compiled
}

// sourceTimes returns the times of the source's entries.
func (t *timing) sourceTimes() changedEntries {
	times := newChangedEntries()
	t.source.top.walkSynced(".", t.source.above, func(at string, n *node) { times.add(path.Join(t.project.synced, at), n.modified) })
	return times
}

// plannedTimes returns the times that the changed and the shared entries get, apart from a renewal.
func (t *timing) plannedTimes() changedEntries {
	times := newChangedEntries()
	for _, s := range slices.Concat(t.changed, t.shared) {
		times.add(path.Join(t.project.synced, s.path), s.time)
	}
	return times
}

// withoutTimes gives each file the zero time, which is older than every prerequisite.
func withoutTimes[T any](files map[string]T) map[string]time.Time {
	times := map[string]time.Time{}
	for file := range files {
		times[file] = time.Time{}
	}
	return times
}

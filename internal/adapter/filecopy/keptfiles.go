package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"

	"skerry.internal/internal/format/makefile"
)

// A sync keeps the destination's own changes, where rsync would replace them with the source's versions.
// The functions of this file find the arriving outputs that may not fit those kept files.
// Their outputs are keyed by the paths in the project.

// keptFiles returns the files of both sides that only the destination has changed.
func (p *planner) keptFiles() (kept []step) {
	for _, at := range p.report.Edited {
		if s := (step{path: at, from: p.source.top.at(at), to: p.dest.top.at(at)}); s.from != nil && s.to != nil {
			kept = append(kept, s)
		}
	}
	return kept
}

// withoutSideFiles finds the outputs whose recipe may also have written a file that the sync keeps, as the recipe of a stamp
// or a log does. It returns the time of a prerequisite for each, and warns.
func (t *timing) withoutSideFiles(outputs map[string]*step) map[string]time.Time {
	if len(t.report.Edited) == 0 {
		return nil
	}
	atSource := t.sourceTimes()
	kept := t.findSideFiles(outputs, atSource)
	written := map[string]time.Time{}
	for file, s := range except(outputs, t.editedByHand(outputs, atSource)) {
		sideFile := kept.newestRewritten
		if t.mayDifferAtDest(s) {
			sideFile = kept.newest
		}
		if !sideFile.IsZero() {
			written[file] = sideFile
		}
	}
	// The source's last run of a recipe has not written a file that is older than one of its prerequisites.
	for file := range t.project.targets.NewerPrerequisites(written, atSource) {
		delete(written, file)
	}
	// A recipe can leave an equal file alone, so a stamp also counts if the destination has touched it after such a file.
	for file, s := range outputs {
		isStamp := s.to != nil && s.to.mode.IsRegular() && s.from.version().same(s.to.version())
		if isStamp && !kept.oldestAtDest.IsZero() && !s.to.modified.Before(kept.oldestAtDest) {
			written[file] = kept.oldestAtDest
		}
	}
	if len(written) == 0 {
		return nil
	}
	t.warn("make may rebuild these copied outputs, because their recipes may also write "+firstNames(kept.paths)+", which only the destination has changed or deleted",
		among(outputs, written))
	return t.project.targets.NewerPrerequisites(withoutTimes(written), t.plannedTimes())
}

// editedByHand returns those outputs that only the source has changed, although make had no reason to rebuild them.
func (t *timing) editedByHand(outputs map[string]*step, atSource changedEntries) map[string]time.Time {
	edited := map[string]time.Time{}
	for file, s := range outputs {
		if s.to != nil && !t.mayDifferAtDest(s) {
			edited[file] = s.to.modified
		}
	}
	for file := range t.project.targets.NewerPrerequisites(edited, atSource) {
		delete(edited, file)
	}
	for file := range t.project.targets.Uncertain(maps.Keys(edited)) {
		delete(edited, file)
	}
	return edited
}

// sideFiles describes the kept entries that the recipes of other files may write.
type sideFiles struct {
	paths []string
	// newestRewritten is the source's latest time of those that it has written again after the destination's change.
	// newest also counts the others, unless they look like sources.
	newest, newestRewritten time.Time
	// oldestAtDest is the destination's earliest time of them.
	oldestAtDest time.Time
}

// findSideFiles includes an entry whose own rule needs one of the outputs, because that rule's recipe may do nothing.
func (t *timing) findSideFiles(outputs map[string]*step, atSource changedEntries) (kept sideFiles) {
	candidates, arriving := map[string]*step{}, newChangedEntries()
	for _, at := range t.report.Edited {
		if from := t.source.top.at(at); from != nil {
			candidates[path.Join(t.project.synced, at)] = &step{path: at, from: from, to: t.dest.top.at(at)}
		}
	}
	for file, s := range outputs {
		arriving.add(file, s.time)
	}
	hasRecipe := t.project.targets.NewerPrerequisites(withoutTimes(candidates), atSource)
	for file := range t.project.targets.NewerPrerequisites(withoutTimes(candidates), arriving) {
		delete(hasRecipe, file)
	}
	for file, s := range candidates {
		if _, isBuilt := hasRecipe[file]; !isBuilt {
			kept.add(s, t.project.isSource(s.path))
		}
	}
	slices.Sort(kept.paths)
	return kept
}

func (f *sideFiles) add(s *step, looksLikeSource bool) {
	isRewritten := s.to != nil && s.isNewerAtSource()
	f.paths = append(f.paths, s.path)
	if isRewritten || !looksLikeSource {
		f.newest = later(f.newest, s.from.modified)
	}
	if isRewritten {
		f.newestRewritten = later(f.newestRewritten, s.from.modified)
	}
	if s.to != nil && (f.oldestAtDest.IsZero() || s.to.modified.Before(f.oldestAtDest)) {
		f.oldestAtDest = s.to.modified
	}
}

// mayDifferAtDest reports whether the destination may have built or deleted an output since the last sync.
func (t *timing) mayDifferAtDest(s *step) bool {
	if s.to == nil {
		return t.record.shared(s.path).exists()
	}
	return t.overwrites[s.path] || s.from.version().same(s.to.version())
}

// withoutOwnEdits takes the outputs that no known rule outdates. If only make can compute a prerequisite, or its command line
// can replace one, they may need a file that the destination has edited.
// It returns the time of an edited header for each compiled output, and warns of the rest.
func (t *timing) withoutOwnEdits(outputs map[string]*step, own changedEntries) map[string]time.Time {
	mayNeedAnyFile := t.project.targets.NeedsUnknown() || t.project.targets.NeedsVariable()
	if !mayNeedAnyFile || len(t.report.Edited) == 0 {
		return nil
	}
	var newestOutput, newestHeader time.Time
	for _, s := range outputs {
		newestOutput = later(newestOutput, s.time)
	}
	compiled := t.compiled(withoutTimes(outputs))
	var hidden []*step
	for file, modified := range own.times {
		at, _ := relative(t.project.synced, file)
		older := t.source.top.at(at)
		switch {
		case older == nil || !older.mode.IsRegular() || t.project.names(at):
		case makefile.IsHeader(file) && len(compiled) > 0 && t.project.targets.NeedsUnknown():
			newestHeader = later(newestHeader, modified)
		case modified.Before(newestOutput):
			hidden = append(hidden, &step{path: at, from: older})
		}
	}
	t.warn("make may miss the destination's own changes, because the copied outputs are newer; touch those that are sources", hidden)
	if newestHeader.IsZero() {
		return nil
	}
	for file := range compiled {
		compiled[file] = newestHeader
	}
	t.warn("make may rebuild these copied outputs, because the destination has edited a header", among(outputs, compiled))
	return compiled
}

// builtBeforeRenewal finds the outputs that the source has built between the destination's edit of a file and that file's arrival.
// Those with an unseen prerequisite may be outdated there. It returns the time of the edit for each that has a recipe, and warns of all.
func (t *timing) builtBeforeRenewal(outputs map[string]*step, earlier map[int64]time.Time) map[string]time.Time {
	between := map[string]time.Time{}
	for file, s := range outputs {
		for renewal, edited := range earlier {
			isBetween := !s.time.Before(edited) && s.time.UnixNano() < renewal
			other, known := between[file]
			earliest := !known || edited.Before(other)
			if isBetween && earliest {
				between[file] = edited
			}
		}
	}
	if len(between) == 0 {
		return nil
	}
	found := map[string]time.Time{}
	var withoutRecipe []*step
	for file, hasRecipe := range t.project.targets.Uncertain(maps.Keys(between)) {
		if hasRecipe {
			found[file] = between[file]
		} else {
			withoutRecipe = append(withoutRecipe, outputs[file])
		}
	}
	t.warn("make may rebuild these copied outputs, over any hand edit, because they were built before the destination's edits had arrived", among(outputs, found))
	t.warn("make may miss the destination's edits; touch the files that were edited there, so that they are newer than these outputs", withoutRecipe)
	return found
}

// compiled returns those of some files that a known rule builds from a file which can include headers. Their times must be zero.
func (t *timing) compiled(files map[string]time.Time) map[string]time.Time {
	sources := newChangedEntries()
	for file, modified := range t.sourceTimes().times {
		if makefile.IsCompiled(file) {
			sources.add(file, modified)
		}
	}
	return t.project.targets.NewerPrerequisites(files, sources)
}

// among returns the outputs that are in found.
func among(outputs map[string]*step, found map[string]time.Time) (steps []*step) {
	for file := range found {
		steps = append(steps, outputs[file])
	}
	return steps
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

package filecopy

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"
)

// timing chooses the new times of one sync. The order of each step is the time that it would have after rsync -a.
type timing struct {
	*planner
	project *project
	// arrived has what the source has changed, if only in its time. rest has the destination's other entries.
	arrived, rest []*step
	// touched has the entries that get a time although they are not written.
	touched []*step
	// rewritten has the directories whose time the copy itself changes, each with the order of its newest copied entry.
	rewritten map[string]time.Time
}

// planTimes orders the files in time. What arrives gets the current time, in the source's order.
// That is all, unless it may be an output, which must stay older than whatever rsync -a would leave
// newer. If the sync covers that newer file, it renews it too. Otherwise the output keeps the source's time.
func (p *planner) planTimes(ctx context.Context, local *Local, there *remote) error {
	if len(p.copies)+len(p.deletions) == 0 && !slices.ContainsFunc(slices.Concat(p.unchanged, p.dirs), p.sourceTouched) {
		return nil
	}
	project, err := p.openProject(ctx, local, there)
	if err != nil {
		return err
	}
	defer project.close()
	t := timing{planner: p, project: project, rewritten: p.rewrittenDirs()}
	t.addCopies()
	t.addRemaining()
	outputs := slices.DeleteFunc(slices.Clone(t.arrived), func(s *step) bool { return !project.mayBuild(s.path) })
	var unsynced unsyncedSources
	if len(outputs) > 0 || t.mayHaveRenamedOutputs() {
		unsynced = project.findUnsynced(ctx)
	}
	if len(outputs) > 0 {
		t.protectSources(outputs, unsynced)
	}
	if t.mayHaveRenamedOutputs() {
		t.keepUnnamedOlder(unsynced)
	}
	t.correctRest()
	for _, s := range t.touched {
		s.onlyTime = true
		if !s.keepsTime || !t.hasTime(s) {
			p.touches = append(p.touches, *s)
		}
	}
	return nil
}

func byOrder(a, b *step) int { return a.order.Compare(b.order) }

// rewrittenDirs returns the directories in which the copy creates, replaces or deletes an entry.
func (p *planner) rewrittenDirs() map[string]time.Time {
	dirs := map[string]time.Time{}
	for _, s := range slices.Concat(p.deletions, p.copies) {
		newest := dirs[path.Dir(s.path)]
		if s.from != nil {
			newest = later(newest, s.from.modified)
		}
		dirs[path.Dir(s.path)] = newest
	}
	return dirs
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// hasTime reports whether an entry that is not written has its order as its time after the copy.
func (t *timing) hasTime(s *step) bool {
	_, rewritten := t.rewritten[s.path]
	return s.to != nil && !rewritten && s.to.modified.Equal(s.order)
}

func (t *timing) addCopies() {
	if t.dest.top == nil && t.project.mayUse(".") {
		t.touch(&step{path: ".", from: t.source.top, order: t.source.top.modified})
	}
	for i := range t.copies {
		s := &t.copies[i]
		s.order = s.from.modified
		switch {
		case s.from.mode.IsRegular():
			t.arrived = append(t.arrived, s)
		case s.from.isDir() && t.project.mayUse(s.path):
			t.touch(&step{path: s.path, from: s.from, order: s.order})
		}
	}
}

// touch adds an entry of which only the time arrives.
func (t *timing) touch(s *step) {
	t.arrived = append(t.arrived, s)
	t.touched = append(t.touched, s)
}

// addRemaining adds the destination's entries that are neither written nor deleted, apart from ignored ones.
func (t *timing) addRemaining() {
	entries := map[string]*step{}
	t.dest.top.walkSynced(".", t.dest.above, func(at string, n *node) {
		entries[at] = &step{path: at, from: t.source.top.at(at), to: n, order: n.modified}
	})
	shared := map[string]bool{}
	for _, s := range slices.Concat(t.unchanged, t.dirs) {
		if s.to.mode.IsRegular() || s.to.isDir() {
			s.order = s.to.modified
			entries[s.path] = &s
			shared[s.path] = true
		}
	}
	for _, s := range slices.Concat(t.copies, t.deletions) {
		delete(entries, s.path)
	}
	differing := t.differingDirs()
	for at, s := range entries {
		switch {
		case s.to.isDir() && !t.project.mayUse(at):
		case differing[at] && t.project.names(at): // it is not the output that the source has built
			t.rest = append(t.rest, s)
		case shared[at]:
			t.addShared(s)
		default:
			t.rest = append(t.rest, s)
		}
	}
}

// differingDirs returns the directories below which the destination keeps an entry of its own, instead of the source's.
func (t *timing) differingDirs() map[string]bool {
	dirs := map[string]bool{}
	for _, at := range slices.AppendSeq(slices.Clone(t.report.Edited), maps.Keys(t.report.failed)) {
		for at != "." {
			at = path.Dir(at)
			dirs[at] = true
		}
	}
	return dirs
}

// addShared adds a directory that both sides have, or a file that is equal on both.
func (t *timing) addShared(s *step) {
	isSource := !t.project.mayBuild(s.path)
	s.order = s.from.modified
	if isSource && t.destTouched(*s) {
		s.order = later(s.order, s.to.modified)
	}
	newestEntry, rewritten := t.rewritten[s.path]
	// Editors and ignored files change a directory's time, so that alone counts only if a rule names the directory.
	timeCounts := !s.to.isDir() || rewritten || t.project.names(s.path) || t.project.needs(s.path)
	sourceTime, _ := t.recordedTimes(s.path)
	switch {
	case isSource && rewritten:
		s.order = later(s.order, newestEntry)
		t.touch(s)
	case !timeCounts || !t.sourceTouched(*s):
		t.rest = append(t.rest, s)
	case isSource && sourceTime == 0: // probably nobody has touched it, so it needs no later time than rsync's
		s.keepTime()
		t.rest = append(t.rest, s)
	default:
		t.touch(s)
	}
}

// keepTime makes the order the step's new time, unless that is in the future.
func (s *step) keepTime() { s.keepsTime = s.order.Before(time.Now()) }

// protectSources keeps the outputs that arrive older than everything that rsync -a would leave newer.
func (t *timing) protectSources(outputs []*step, unsynced unsyncedSources) {
	oldest := slices.MinFunc(outputs, byOrder).order
	keptOld := slices.ContainsFunc(outputs, func(s *step) bool { return unsynced.mayOutdate(t.project, s) })
	var own, rest []*step
	for _, s := range t.rest {
		isOwn := !s.from.version().same(s.to.version())
		isSource := !t.project.mayBuild(s.path)
		// The other side has built without this edit, whatever the clocks say.
		editedSource := isOwn && s.from != nil && isSource
		// An earlier copy's time must not make this file newer than an output that keeps its time.
		overtakes := keptOld && !isSource && !s.to.modified.Before(oldest)
		switch {
		case editedSource || s.order.After(oldest):
			s.keepsTime = false
		case overtakes:
			s.keepTime()
		default:
			rest = append(rest, s)
			continue
		}
		t.touched = append(t.touched, s)
		if isOwn && !s.to.isDir() {
			own = append(own, s)
		}
	}
	t.rest = rest
	for _, s := range slices.Concat(t.arrived, t.touched) {
		if unsynced.mayOutdate(t.project, s) {
			s.keepTime()
		}
	}
	newestChange := unsynced.newest
	if len(own) > 0 {
		t.makeSourcesNewest(own)
		newestChange = later(newestChange, slices.MaxFunc(own, byOrder).order)
	}
	t.warnOfOlder(outputs, newestChange)
}

// makeSourcesNewest is for a destination with changes of its own, which the copied outputs cannot
// include. It applies to the sources from the first of those changes on, which keep their order among themselves.
func (t *timing) makeSourcesNewest(own []*step) {
	since := slices.MinFunc(own, byOrder).order
	if slices.ContainsFunc(own, func(s *step) bool { return t.project.mayBuild(s.path) }) {
		since = time.Time{} // the destination has built without the copied sources
	}
	files := slices.Concat(t.arrived, t.touched)
	slices.SortFunc(files, byOrder)
	newest := files[len(files)-1].order
	moved := map[*step]bool{}
	for _, s := range files {
		if !moved[s] && !s.order.Before(since) && !t.project.mayBuild(s.path) {
			newest = newest.Add(time.Nanosecond)
			s.order = newest
			moved[s] = true
		}
	}
}

// warnOfOlder names the files that stay older than a change of the destination, although they may be its sources.
func (t *timing) warnOfOlder(outputs []*step, change time.Time) {
	var older []string
	for _, s := range outputs {
		if !s.order.After(change) && !s.from.isDir() && !t.project.names(s.path) {
			older = append(older, s.path)
		}
	}
	if len(older) > 0 {
		slices.Sort(older)
		t.report.Warnings = append(t.report.Warnings, "make may miss the copied files, because the destination has newer changes; touch those that are sources, and sync again: "+firstNames(older))
	}
}

// mayHaveRenamedOutputs reports whether a download may have outputs that were named on make's command line.
func (t *timing) mayHaveRenamedOutputs() bool {
	return !t.upload && t.project.targets.HasVariableTargets()
}

// keepUnnamedOlder gives the source's time to the downloaded files that no rule mentions, if a source is newer.
func (t *timing) keepUnnamedOlder(unsynced unsyncedSources) {
	newest := unsynced.newest
	for _, s := range slices.Concat(t.arrived, t.touched, t.rest) {
		if t.project.needs(s.path) {
			newest = later(newest, s.order)
		}
	}
	for _, s := range t.arrived {
		if s.order.Before(newest) && !t.project.mayUse(s.path) {
			s.keepTime()
		}
	}
}

// correctRest touches the remaining entries whose time would be wrong after the copy.
func (t *timing) correctRest() {
	for _, s := range t.rest {
		if _, rewritten := t.rewritten[s.path]; rewritten { // a new file in a directory is no build of that directory
			if s.to.modified.Before(s.order) {
				s.order = s.to.modified
			}
			s.keepTime()
		}
		if s.keepsTime {
			t.touched = append(t.touched, s)
		}
	}
}

package filecopy

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"
)

// coarsest is the precision of the times on FAT, which no other file system exceeds.
const coarsest = 2 * time.Second

// timing chooses the times of one sync.
type timing struct {
	*planner
	project *project
	// rewritten has the directories in which the copy creates, replaces or deletes an entry.
	rewritten map[string]bool
	// changed has the entries whose content the copy changes.
	changed []*step
	// shared has the equal files and the directories of both sides.
	shared []*step
	// outdated has the outputs that the source has built without a change of the destination.
	outdated map[string]bool
	// survey walks the destination on its first call.
	survey func() destTimes
	// newestKept calls newestKeptEntry once.
	newestKept func() time.Time
	// building is set if a command runs at the destination.
	building bool
}

// planTimes gives each entry the time that it has at the source, as rsync -a does. It departs from that only
// if both sides have worked since the last sync, and the Makefiles say which file is the source and which
// the output. A rule that it cannot read thus leaves the result of rsync.
func (p *planner) planTimes(ctx context.Context, local *Local, there *remote) {
	renewals, earlier := p.undoRenewals()
	isTouched := slices.ContainsFunc(slices.Concat(p.unchanged, p.dirs, p.keptFiles()), step.isNewerAtSource)
	isRewritten := slices.ContainsFunc(slices.Concat(p.unchanged, p.dirs), step.isNewerAtDest)
	if len(p.copies)+len(p.deletions) == 0 && !isTouched && !isRewritten {
		return
	}
	project := p.openProject(ctx, local, there)
	defer project.close()
	p.hasBuildFiles = !project.targets.IsEmpty()
	t := timing{planner: p, project: project, rewritten: map[string]bool{}, outdated: map[string]bool{}}
	t.survey = sync.OnceValue(func() destTimes { return project.survey(ctx) })
	for _, s := range slices.Concat(p.deletions, p.copies) {
		t.rewritten[path.Dir(s.path)] = true
	}
	t.addEntries()
	t.building = p.upload && len(there.running) > 0
	t.newestKept = sync.OnceValue(t.newestKeptEntry)
	missed := slices.Concat(t.renewSources(), t.hiddenByKept())
	t.warn("make may miss the copied files, because the destination has newer changes or runs a command; touch those that are sources, and sync again", missed)
	t.alignShared()
	t.followRecipes()
	t.outdateOutputs(project.inProject(renewals), earlier)
	t.renewBuiltInputs()
	t.carry()
	t.warnOfKeptFiles()
	for _, s := range t.shared {
		if s.to == nil || s.renews || t.rewritten[s.path] || !s.time.Equal(s.to.modified) {
			p.touches = append(p.touches, *s)
		}
	}
}

// isNewerAtSource ignores the digits that the destination's file system may have dropped.
func (s step) isNewerAtSource() bool {
	isTruncated := func(unit time.Duration) bool { return s.from.modified.Truncate(unit).Equal(s.to.modified) }
	return s.from.modified.After(s.to.modified) && !slices.ContainsFunc([]time.Duration{100, time.Microsecond, time.Millisecond, time.Second}, isTruncated)
}

func (s step) isNewerAtDest() bool { return step{from: s.to, to: s.from}.isNewerAtSource() }

func (s step) changesOnlyMode() bool {
	return s.to != nil && s.from.mode.IsRegular() && s.from.version().same(s.to.version())
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// addEntries gives the copied entries the source's time, and leaves the shared ones the destination's.
func (t *timing) addEntries() {
	for i := range t.copies {
		s := &t.copies[i]
		s.time = s.from.modified
		if s.changesOnlyMode() && t.record.shared(s.path).Renewed == s.to.modified.UnixNano() {
			s.time = later(s.time, s.to.modified) // make may not have seen the renewal yet
		}
		if s.from.mode.IsRegular() || s.from.isDir() {
			t.changed = append(t.changed, s)
		}
	}
	if t.dest.top == nil {
		t.shared = append(t.shared, &step{path: ".", from: t.source.top, time: t.source.top.modified})
	}
	for _, s := range slices.Concat(t.unchanged, t.dirs) {
		if !s.to.mode.IsRegular() && !s.to.isDir() {
			continue
		}
		s.time = s.to.modified
		t.shared = append(t.shared, &s)
		if t.rewritten[s.path] && t.project.needs(s.path) && t.project.isSource(s.path) {
			s.time = later(s.time, s.from.modified)
			t.changed = append(t.changed, &s)
		}
	}
}

// renewSources gives the changed sources the current time if the destination has built something since they were
// written, or may be building now. It returns those that make may miss, because they may be outputs too.
//
// A source that arrives with fixed outputs is renewed only if the destination is known to have built something from its
// old content. Otherwise it is returned too.
func (t *timing) renewSources() (missed []*step) {
	candidates := slices.DeleteFunc(slices.Clone(t.changed), func(s *step) bool {
		isUnneededDir := s.from.isDir() && !t.project.needs(s.path)
		return isUnneededDir || s.changesOnlyMode() || t.project.names(s.path) || !t.project.mayNeed(s.path)
	})
	if len(candidates) == 0 {
		return nil
	}
	dest := t.survey()
	for _, s := range t.changed {
		if t.project.names(s.path) && t.project.mayNeed(s.path) {
			dest.newestSource = later(dest.newestSource, s.time)
		}
	}
	var newestFixed time.Time
	for _, s := range t.fixedOutputs() {
		newestFixed = later(newestFixed, s.from.modified)
	}
	var withOutputs []*step
	for _, s := range candidates {
		isNewest := s.time.After(dest.newestOutput)
		mayRenew := t.project.isSource(s.path) || dest.cannotOutdate(s)
		switch {
		case !t.building && isNewest:
		case !mayRenew:
			missed = append(missed, s)
		case s.time.After(newestFixed):
			s.renews = true
		default:
			withOutputs = append(withOutputs, s)
		}
	}
	if len(withOutputs) > 0 && t.builtWithout(withOutputs) {
		for _, s := range withOutputs {
			s.renews = true
		}
		t.warn("make will rebuild the copied outputs of these files, because the destination has built others from their old content", withOutputs)
	} else {
		missed = append(missed, withOutputs...)
	}
	t.renewLater(candidates)
	return missed
}

// hiddenByKept returns the changed files that no known rule uses, and that are older than the destination's version of a file
// that the sync keeps. That file may be their output. rsync would replace it with the source's older one, and make would rebuild it.
func (t *timing) hiddenByKept() []*step {
	var newest time.Time
	for file, modified := range t.project.ownChanges().times {
		at, _ := relative(t.project.synced, file)
		if older := t.source.top.at(at); older != nil && older.mode.IsRegular() && !t.project.isSource(at) {
			newest = later(newest, modified)
		}
	}
	return slices.DeleteFunc(slices.Clone(t.changed), func(s *step) bool {
		return s.to == nil || t.project.names(s.path) || t.project.mayNeed(s.path) || !s.time.Before(newest)
	})
}

// warn names the files among some entries.
func (t *timing) warn(text string, entries []*step) {
	var files []string
	for _, s := range entries {
		if !s.from.isDir() {
			files = append(files, s.path)
		}
	}
	if len(files) > 0 {
		slices.Sort(files)
		t.report.Warnings = append(t.report.Warnings, text+": "+firstNames(files))
	}
}

// renewLater keeps the candidates newer than a renewed one that may be their output.
func (t *timing) renewLater(candidates []*step) {
	var oldest *step
	for _, s := range candidates {
		isOldest := oldest == nil || s.time.Before(oldest.time)
		if isOldest && s.renews && !t.project.isSource(s.path) {
			oldest = s
		}
	}
	for _, s := range candidates {
		if oldest != nil && s.time.After(oldest.time) {
			s.renews = true
		}
	}
}

// alignShared gives a shared entry the source's time, if make could notice the difference.
func (t *timing) alignShared() {
	var arrivals []time.Time
	for _, s := range t.changed {
		if !s.renews {
			arrivals = append(arrivals, s.time)
		}
	}
	var finalOutputs, newerAtDest []*step
	for _, s := range t.shared {
		switch {
		case s.to == nil, s.to.isDir() && !t.rewritten[s.path] && !t.project.mayUse(s.path):
		case !s.isNewerAtSource():
			if !t.project.isSource(s.path) {
				newerAtDest = append(newerAtDest, s)
			}
		case s.from.modified.After(time.Now()) && t.project.names(s.path): // each sync would give it the current time again
		case t.project.names(s.path) && !t.project.mayNeed(s.path):
			finalOutputs = append(finalOutputs, s)
		default:
			s.time = s.from.modified
			arrivals = append(arrivals, s.time)
		}
	}
	slices.SortFunc(arrivals, time.Time.Compare)
	// A new time could hide that an output is outdated, so it gets one only if an arrival would outdate it needlessly.
	for _, s := range finalOutputs {
		if anyBetween(arrivals, s.time, s.from.modified) {
			s.time = s.from.modified
		}
	}
	// These may be outputs that are outdated at the source. One that a sync has renewed must stay as new as its renewed sources.
	for _, s := range newerAtDest {
		isRenewed := t.record.shared(s.path).Renewed == s.to.modified.UnixNano()
		if !isRenewed && anyBetween(arrivals, s.from.modified, s.time) {
			s.time = s.from.modified
		}
	}
}

// anyBetween reports whether one of the sorted times is after from, and not after to.
func anyBetween(times []time.Time, from, to time.Time) bool {
	i, _ := slices.BinarySearchFunc(times, from.Add(time.Nanosecond), time.Time.Compare)
	return i < len(times) && !times[i].After(to)
}

// outdateOutputs keeps an output older than a prerequisite that the destination has changed or added,
// because the source has built the output without that. It also does so if a prerequisite is newer only at the source,
// after a renewal, or if the output may not fit another file that the sync keeps. renewals and earlier are the results of undoRenewals.
func (t *timing) outdateOutputs(renewals changedEntries, earlier map[int64]time.Time) {
	outputs := map[string]*step{}
	add := func(s *step) {
		if t.project.names(s.path) {
			outputs[path.Join(t.project.synced, s.path)] = s
		}
	}
	for _, s := range t.changed {
		add(s)
	}
	for _, s := range t.shared {
		if s.to == nil || s.time.After(s.to.modified) {
			add(s)
		}
	}
	if len(outputs) == 0 {
		return
	}
	ofSources := maps.Clone(earlier)
	t.spreadRenewals(renewals, earlier)
	newer := t.outdatedAtSource(outputs, renewals, earlier)
	own := t.project.ownChanges()
	maps.Copy(newer, t.project.targets.NewerPrerequisites(withoutTimes(outputs), own))
	maps.Copy(newer, t.builtBeforeRenewal(except(outputs, newer), ofSources))
	maps.Copy(newer, t.withoutSideFiles(except(outputs, newer)))
	maps.Copy(newer, t.withoutOwnEdits(except(outputs, newer), own))
	var backdated, current []*step
	for len(newer) > 0 {
		originals, newTimes := newChangedEntries(), map[int64]time.Time{}
		for file, prerequisite := range newer {
			s := outputs[file]
			delete(outputs, file)
			original := s.time
			t.outdated[s.path] = true
			t.outdate(s, prerequisite)
			if other, found := newTimes[original.UnixNano()]; !found || s.time.Before(other) {
				newTimes[original.UnixNano()] = s.time
			}
			if s.time.Before(original) {
				originals.add(file, original)
			}
			switch {
			case s.to != nil && !t.rewritten[s.path] && s.from.version().same(s.to.version()): // it has kept the destination's time
			case s.time.Before(original):
				backdated = append(backdated, &step{path: s.path})
			case !s.time.Before(prerequisite) && t.survey().unseenOutputs:
				current = append(current, s)
			}
		}
		newer = t.outdatedAtSource(outputs, originals, newTimes)
	}
	t.warn("these copied outputs arrive outdated, so save any hand edit before make rebuilds them; if a recipe can leave its file unchanged, run make -B", backdated)
	t.warn("make may miss the destination's own changes, because these copied outputs are newer; run make -B there to be sure", current)
}

// except returns the outputs that are not in found.
func except(outputs map[string]*step, found map[string]time.Time) map[string]*step {
	rest := maps.Clone(outputs)
	for file := range found {
		delete(rest, file)
	}
	return rest
}

// outdatedAtSource finds the outputs that would no longer be outdated, because a prerequisite arrives with an earlier time
// than its original one. It returns that earlier time for each. The keys of newTimes are the original times.
func (t *timing) outdatedAtSource(outputs map[string]*step, originals changedEntries, newTimes map[int64]time.Time) map[string]time.Time {
	times, found := map[string]time.Time{}, map[string]time.Time{}
	for file, s := range outputs {
		times[file] = s.time
	}
	for file, original := range t.project.targets.NewerPrerequisites(times, originals) {
		if prerequisite := newTimes[original.UnixNano()]; !prerequisite.After(times[file]) {
			found[file] = prerequisite
		}
	}
	return found
}

// outdate keeps an output older than a prerequisite, if that is safe.
func (t *timing) outdate(s *step, prerequisite time.Time) {
	if s.to != nil && !t.rewritten[s.path] && s.from.version().same(s.to.version()) {
		s.time = s.to.modified
	} else if before, ok := t.timeBefore(prerequisite, s); ok && s.time.After(before) {
		s.time = before
	}
}

// timeBefore returns a time at which a copied output is older than its prerequisite.
//
// make may leave the file alone, whatever the rules seem to say. So a possible input of another rule stays newer than
// the destination's outputs, unless make has rebuilt it there since the prerequisite changed. ok is false if no time is known to do both.
func (t *timing) timeBefore(prerequisite time.Time, s *step) (before time.Time, ok bool) {
	before = prerequisite.Add(-coarsest)
	wasRebuilt := s.to != nil && t.overwrites[s.path] && !s.to.modified.Before(prerequisite)
	if wasRebuilt || !t.project.mayBeInput(s.path) {
		return before, true
	}
	if t.survey().unseenOutputs {
		return before, false
	}
	newestOutput := t.survey().newestOutput
	if !newestOutput.Before(before) {
		before = prerequisite.Add(-time.Nanosecond)
	}
	return before, !newestOutput.After(prerequisite)
}

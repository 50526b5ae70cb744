package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"

	"skerry.internal/internal/format/makefile"
)

// arrivingOutputs returns the targets that the source has built, edited or touched.
func (t *timing) arrivingOutputs() []*step {
	touched := slices.DeleteFunc(slices.Clone(t.shared), func(s *step) bool {
		isUntouched := !t.rewritten[s.path] && !s.isNewerAtSource()
		return s.to == nil || isUntouched
	})
	return slices.DeleteFunc(slices.Concat(t.changed, touched), func(s *step) bool { return !t.project.names(s.path) })
}

// fixedOutputs returns the arriving outputs that are current, and must keep their times.
// If an older source is renewed, make builds them again, over any hand edit.
func (t *timing) fixedOutputs() []*step {
	arriving, anyTime := t.arrivingOutputs(), map[string]time.Time{}
	if len(arriving) == 0 {
		return nil
	}
	for _, s := range arriving {
		anyTime[path.Join(t.project.synced, s.path)] = time.Time{}
	}
	rebuiltAnyway := t.project.targets.NewerPrerequisites(anyTime, t.project.ownChanges())
	return slices.DeleteFunc(arriving, func(s *step) bool {
		_, isOutdated := rebuiltAnyway[path.Join(t.project.synced, s.path)]
		return isOutdated || t.mayCarry(s)
	})
}

// mayCarry reports whether an arriving output can get the current time. It must stay older than each newer entry that keeps
// its time, because a rule that Skerry cannot read may need that entry. A running command may still write such an entry.
func (t *timing) mayCarry(s *step) bool {
	return !t.building && !t.survey().unseen && s.from.modified.After(t.newestKept())
}

// builtWithout reports whether known rules lead from one of some sources to an output that the destination has built later.
func (t *timing) builtWithout(sources []*step) bool {
	built, unreached := maps.Clone(t.survey().outputs), map[string]time.Time{}
	for file := range built {
		unreached[file] = time.Time{}
	}
	for _, s := range t.arrivingOutputs() {
		file := path.Join(t.project.synced, s.path)
		unreached[file] = time.Time{}
		delete(built, file)
	}
	if t.compiledWithout(sources, built) {
		return true
	}
	reached := newChangedEntries() // each entry has the time of a source that it needs
	for _, s := range sources {
		reached.add(path.Join(t.project.synced, s.path), s.time)
	}
	for {
		next := t.project.targets.NewerPrerequisites(unreached, reached)
		if len(next) == 0 {
			return false
		}
		for file, edited := range next {
			if built[file].After(edited) {
				return true
			}
			delete(unreached, file)
			reached.add(file, edited)
		}
	}
}

// compiledWithout reports whether one of some sources is a header, and a compiled file among built is newer and may need it.
func (t *timing) compiledWithout(sources []*step, built map[string]time.Time) bool {
	headers := slices.DeleteFunc(slices.Clone(sources), func(s *step) bool { return !makefile.IsHeader(s.path) })
	if len(headers) == 0 || !t.project.targets.NeedsUnknown() {
		return false
	}
	var newest time.Time
	for file := range t.compiled(withoutTimes(built)) {
		newest = later(newest, built[file])
	}
	return slices.ContainsFunc(headers, func(s *step) bool { return newest.After(s.time) })
}

// newestKeptEntry returns the latest time of the entries that the sync does not renew, apart from the outputs that no rule needs.
func (t *timing) newestKeptEntry() time.Time {
	isArriving := map[string]bool{}
	for _, s := range t.arrivingOutputs() {
		isArriving[s.path] = true
	}
	newest := t.survey().newestInput
	for _, s := range t.unchanged {
		if !isArriving[s.path] && !t.project.isFinal(s.path) {
			newest = later(newest, s.from.modified)
		}
	}
	return newest
}

// renewBuiltInputs renews an arriving output, such as fetched data, if a target that the sync keeps needs it and would stay up to date.
// It warns where that is not safe.
func (t *timing) renewBuiltInputs() {
	if len(t.report.Edited) == 0 {
		return
	}
	final, inputs, byTime := t.plannedTimes(), newChangedEntries(), map[int64][]*step{}
	for _, s := range t.changed {
		file := path.Join(t.project.synced, s.path)
		willBeRebuilt := t.outdated[s.path] && s.to != nil
		switch {
		case s.renews, willBeRebuilt:
			final.add(file, time.Now())
		case s.from.mode.IsRegular() && t.project.names(s.path):
			inputs.add(file, s.time)
			byTime[s.time.UnixNano()] = append(byTime[s.time.UnixNano()], s)
		}
	}
	if len(byTime) == 0 {
		return
	}
	kept := t.project.ownChanges().times
	for file := range t.project.targets.NewerPrerequisites(kept, final) {
		delete(kept, file)
	}
	var missed []*step
	for _, modified := range t.project.targets.NewerPrerequisites(withoutTimes(kept), inputs) {
		for _, s := range byTime[modified.UnixNano()] {
			s.renews = !t.outdated[s.path] && t.mayCarry(s)
			if !s.renews {
				missed = append(missed, s)
			}
		}
		delete(byTime, modified.UnixNano())
	}
	t.warn("make may miss these copied outputs, because the destination has built newer files from others; run make -B there to be sure", missed)
}

// carry renews the entries that arrive with a renewed source and are newer, so that all keep their order.
func (t *timing) carry() {
	renewed := slices.DeleteFunc(slices.Clone(t.changed), func(s *step) bool { return !s.renews })
	if len(renewed) == 0 {
		return
	}
	oldest := slices.MinFunc(renewed, func(a, b *step) int { return a.time.Compare(b.time) }).time
	outputs := slices.DeleteFunc(t.arrivingOutputs(), func(s *step) bool {
		return t.outdated[s.path] || s.from.modified.Before(oldest) || !t.mayCarry(s)
	})
	if len(outputs) == 0 {
		return
	}
	oldestOutput := slices.MinFunc(outputs, func(a, b *step) int { return a.from.modified.Compare(b.from.modified) }).from.modified
	for _, s := range outputs {
		s.time = s.from.modified
		s.renews = true
	}
	for _, s := range t.changed {
		if !t.outdated[s.path] && !s.time.Before(oldestOutput) {
			s.renews = true
		}
	}
}

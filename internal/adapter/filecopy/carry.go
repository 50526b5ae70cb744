package filecopy

import (
	"path"
	"slices"
	"time"
)

// arrivingOutputs returns the targets that the source has built, edited or touched.
func (t *timing) arrivingOutputs() []*step {
	touched := slices.DeleteFunc(slices.Clone(t.shared), func(s *step) bool {
		isUntouched := !t.rewritten[s.path] && !s.isNewerAtSource()
		return s.to == nil || isUntouched
	})
	return slices.DeleteFunc(slices.Concat(t.changed, touched), func(s *step) bool { return !t.project.names(s.path) })
}

// newestFixedOutput returns the latest time of the arriving outputs that must keep their times. No older source may be
// renewed, because make would then build those outputs again, over any hand edit.
//
// An output must stay older than each newer entry that keeps its time, because a rule that Skerry cannot read may need that entry.
// A running command may still write such an entry.
func (t *timing) newestFixedOutput(building bool) (newest time.Time) {
	arriving, anyTime := t.arrivingOutputs(), map[string]time.Time{}
	for _, s := range arriving {
		anyTime[path.Join(t.project.synced, s.path)] = time.Time{}
	}
	if len(arriving) == 0 {
		return newest
	}
	rebuiltAnyway := t.project.targets.NewerPrerequisites(anyTime, t.project.ownChanges())
	limit := t.newestKeptEntry(arriving)
	for _, s := range arriving {
		_, isOutdated := rebuiltAnyway[path.Join(t.project.synced, s.path)]
		wouldOvertake := !isOutdated && !s.from.modified.After(limit)
		if building || wouldOvertake {
			newest = later(newest, s.from.modified)
		}
	}
	return newest
}

// newestKeptEntry returns the latest time of the entries that the sync does not renew, apart from the outputs that no rule needs.
func (t *timing) newestKeptEntry(arriving []*step) time.Time {
	dest := t.survey()
	if dest.unseen && !t.project.targets.NeedsUnknown() { // a prerequisite is outside the project
		return time.Now()
	}
	isArriving := map[string]bool{}
	for _, s := range arriving {
		isArriving[s.path] = true
	}
	newest := dest.newestInput
	for _, s := range t.unchanged {
		if !isArriving[s.path] && !t.project.isFinal(s.path) {
			newest = later(newest, s.from.modified)
		}
	}
	return newest
}

// carry renews the entries that arrive with a renewed source and are newer, so that all keep their order.
func (t *timing) carry() {
	renewed := slices.DeleteFunc(slices.Clone(t.changed), func(s *step) bool { return !s.renews })
	if len(renewed) == 0 {
		return
	}
	oldest := slices.MinFunc(renewed, func(a, b *step) int { return a.time.Compare(b.time) }).time
	outputs := slices.DeleteFunc(t.arrivingOutputs(), func(s *step) bool { return t.outdated[s.path] || s.from.modified.Before(oldest) })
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

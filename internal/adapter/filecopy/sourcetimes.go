package filecopy

import (
	"maps"
	"path"
	"slices"
	"sync"
	"time"
)

// takeSourceTimes gives directories and equal files that are newer at the destination the source's time, as rsync does.
// Whatever the known rules say, each may be a target whose recipe has failed: make can compute a name, get one on
// its command line, or read a Makefile with any name.
//
// An older time can also hide an entry's change from the outputs that need it. So a likely prerequisite keeps its time and
// gets a warning. Any other file gets a warning with its new time.
func (t *timing) takeSourceTimes(entries []*step) {
	entries = slices.DeleteFunc(slices.Clone(entries), func(s *step) bool { return !t.staysNewerAtDest(s) })
	slices.SortStableFunc(entries, func(a, b *step) int { return a.time.Compare(b.time) })
	outputTimes := sync.OnceValues(t.timesOfOutputs)
	var kept, hidden []*step
	var keptTimes []time.Time
	for _, s := range entries {
		// make would rebuild a file that became older than a kept one, even over a hand edit.
		followsKept := !s.to.isDir() && anyBetween(keptTimes, s.from.modified, s.time)
		if followsKept || t.isLikelyPrerequisite(s, outputTimes) {
			kept = append(kept, s)
			keptTimes = append(keptTimes, s.time)
			continue
		}
		if t.project.mayBeInput(s.path) || t.project.targets.NeedsVariable() {
			if _, own := outputTimes(); s.outdatesAnyOf(own) {
				hidden = append(hidden, s)
			}
		}
		s.time = s.from.modified
	}
	t.warnOfNewer(kept)
	t.warn("these equal files get the source's older time; if the destination's outputs were built from their earlier content, run make -B there", hidden)
}

// warnOfNewer names the known sources separately, so that many of them cannot hide a likely target.
func (t *timing) warnOfNewer(entries []*step) {
	var sources, others []*step
	for _, s := range entries {
		if t.project.isSource(s.path) {
			sources = append(sources, t.forWarning(s))
		} else {
			others = append(others, t.forWarning(s))
		}
	}
	const text = " stay newer at the destination; make may rebuild what needs them, so first save any copied or hand-edited output; " +
		"if a recipe writes one of them and has failed or changed, run make -B there"
	t.warn("these sources"+text, sources)
	t.warn("these entries"+text, others)
}

// outdatesAnyOf reports whether an entry is newer than one of some sorted times only with its planned time, and not with the source's.
func (s *step) outdatesAnyOf(times []time.Time) bool {
	return anyBetween(times, s.from.modified, s.time.Add(-time.Nanosecond))
}

// isLikelyPrerequisite reports whether an entry is a known source whose newer time matters, or a possible one beside a computed target.
func (t *timing) isLikelyPrerequisite(s *step, outputTimes func() (all, own []time.Time)) bool {
	rules, file := t.project.targets, path.Join(t.project.synced, s.path)
	if rules.IsSource(file) {
		all, _ := outputTimes()
		return s.outdatesAnyOf(all) || t.building || t.survey().unseenOutputs || t.keepsTouch(s)
	}
	isUnneededDir := s.to.isDir() && !rules.MayNeed(file)
	return rules.MayName(file) && !rules.Names(file) && !isUnneededDir
}

// keepsTouch reports whether a source stays newer, so that a sync back can bring its touch. The destination must have built
// a known target since, and the sync must bring nothing that could correct a recipe.
func (t *timing) keepsTouch(s *step) bool {
	if len(t.copies)+len(t.deletions) > 0 {
		return false
	}
	for _, built := range t.survey().outputs {
		if built.After(s.time) {
			return true
		}
	}
	return false
}

// staysNewerAtDest excludes the files that a sync has renewed, and the entries that its report lists anyway.
func (t *timing) staysNewerAtDest(s *step) bool {
	if s.to == nil || s.renews || !s.isNewerAtDest() || !s.time.After(s.from.modified) {
		return false
	}
	wasRenewed := t.record.shared(s.path).Renewed == s.to.modified.UnixNano()
	return !wasRenewed && !t.listsAsSkipped(s.path)
}

// timesOfOutputs returns the sorted times of the destination's possible outputs, and of those that the source lacks or has in another version.
func (t *timing) timesOfOutputs() (all, own []time.Time) {
	outputs := maps.Clone(t.survey().outputs)
	maps.Copy(outputs, t.project.ownChanges().times)
	all = slices.SortedFunc(maps.Values(outputs), time.Time.Compare)
	for _, s := range t.shared {
		delete(outputs, path.Join(t.project.synced, s.path))
	}
	return all, slices.SortedFunc(maps.Values(outputs), time.Time.Compare)
}

package filecopy

import (
	"maps"
	"path"
	"slices"
	"time"
)

// followUnnamedTargets handles the directories and equal files that are newer at the destination, and are neither known targets
// nor known sources. Each may still be a target, because make can compute a name or get one on its command line.
//
// Such an entry gets the source's time, as with rsync. If it may be a prerequisite too, that time could hide its change
// from one of the destination's outputs, so it gets a warning instead.
func (t *timing) followUnnamedTargets() {
	entries := slices.DeleteFunc(slices.Clone(t.shared), func(s *step) bool { return !t.isUnnamedAndNewer(s) })
	if len(entries) == 0 {
		return
	}
	rules := t.project.targets
	ownTimes := t.timesOfOwnOutputs()
	var unsure []*step
	for _, s := range entries {
		mayBeComputed := rules.MayName(path.Join(t.project.synced, s.path))
		mayBeNeeded := t.project.mayNeed(s.path) || rules.NeedsVariable()
		hidesChange := mayBeNeeded && anyBetween(ownTimes, s.from.modified, s.time)
		switch {
		case mayBeComputed && s.to.isDir() && !t.project.mayNeed(s.path):
			s.time = s.from.modified
		case mayBeComputed:
			unsure = append(unsure, t.forWarning(s))
		case !hidesChange:
			s.time = s.from.modified
		case !s.to.isDir(): // each build changes the time of the directories that it writes to
			unsure = append(unsure, s)
		}
	}
	t.warn("only make can compute some targets; if one of these is such a target and its recipe has failed or changed, run make -B at the destination", unsure)
}

func (t *timing) isUnnamedAndNewer(s *step) bool {
	if s.to == nil || !s.isNewerAtDest() || !s.time.After(s.from.modified) {
		return false
	}
	wasRenewed := t.record.shared(s.path).Renewed == s.to.modified.UnixNano()
	return !wasRenewed && !t.project.names(s.path) && !t.project.isSource(s.path) && !t.listsAsSkipped(s.path)
}

// timesOfOwnOutputs returns the sorted times of the destination's possible outputs that the source lacks, or has in another version.
func (t *timing) timesOfOwnOutputs() []time.Time {
	outputs := maps.Clone(t.survey().outputs)
	maps.Copy(outputs, t.project.ownChanges().times)
	for _, s := range t.shared {
		delete(outputs, path.Join(t.project.synced, s.path))
	}
	return slices.SortedFunc(maps.Values(outputs), time.Time.Compare)
}

package filecopy

import (
	"maps"
	"path"
	"slices"
	"sync"
	"time"
)

// followUnnamedTargets handles the directories and equal files that are newer at the destination, and are no known targets.
// Each may still be a target, because make can compute a name or get one on its command line.
//
// Such an entry gets the source's time, as with rsync. One that is as likely to be a prerequisite gets a warning instead,
// because an older time could hide its change.
func (t *timing) followUnnamedTargets() {
	rules := t.project.targets
	ownTimes := sync.OnceValue(t.timesOfOwnOutputs)
	var unsure, hidden []*step
	for _, s := range t.shared {
		if !t.isUnnamedAndNewer(s) {
			continue
		}
		file := path.Join(t.project.synced, s.path)
		isUnneededDir := s.to.isDir() && !rules.MayNeed(file)
		switch {
		case rules.IsSource(file):
			if rules.MayRename(file) {
				unsure = append(unsure, t.forWarning(s))
			}
		case rules.MayName(file) && !isUnneededDir:
			unsure = append(unsure, t.forWarning(s))
		default:
			mayBeNeeded := rules.MayNeed(file) || rules.NeedsVariable()
			if mayBeNeeded && anyBetween(ownTimes(), s.from.modified, s.time) {
				hidden = append(hidden, s)
			}
			s.time = s.from.modified
		}
	}
	t.warn("only make can compute some targets; if one of these is such a target and its recipe has failed or changed, run make -B at the destination", unsure)
	t.warn("these equal files get the source's older time; if the destination's outputs were built from their earlier content, run make -B there", hidden)
}

func (t *timing) isUnnamedAndNewer(s *step) bool {
	if s.to == nil || !s.isNewerAtDest() || !s.time.After(s.from.modified) {
		return false
	}
	wasRenewed := t.record.shared(s.path).Renewed == s.to.modified.UnixNano()
	return !wasRenewed && !t.project.names(s.path) && !t.listsAsSkipped(s.path)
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

package filecopy

import (
	"slices"
	"time"
)

// arrivingOutputs returns the targets that the source has built, edited or touched.
func (t *timing) arrivingOutputs() []*step {
	touched := slices.DeleteFunc(slices.Clone(t.shared), func(s *step) bool {
		return s.to == nil || !t.rewritten[s.path] && !s.isNewerAtSource()
	})
	return slices.DeleteFunc(slices.Concat(t.changed, touched), func(s *step) bool { return !t.project.names(s.path) })
}

// carryOutputs renews the outputs that arrive with a renewed source, so that those which were current stay so.
// Otherwise make would build them again, over any hand edit.
func (t *timing) carryOutputs() {
	renewed := slices.DeleteFunc(slices.Clone(t.changed), func(s *step) bool { return !s.renews })
	if len(renewed) == 0 {
		return
	}
	oldest := slices.MinFunc(renewed, func(a, b *step) int { return a.time.Compare(b.time) }).time
	// An output must stay older than a possible prerequisite that keeps its time.
	limit := t.newestKeptPrerequisite()
	var carried bool
	for _, s := range t.arrivingOutputs() {
		built := s.from.modified
		if !t.outdated[s.path] && !built.Before(oldest) && built.After(limit) {
			s.time = built
			s.renews = true
			carried = true
		}
	}
	for _, s := range t.changed {
		if carried && t.project.isSource(s.path) { // the order of renewed entries is that of the source
			s.renews = true
		}
	}
}

// newestKeptPrerequisite returns the latest time of the possible prerequisites that carryOutputs cannot renew.
// Targets count only if some rules are unknown. Otherwise outdateOutputs has compared them.
func (t *timing) newestKeptPrerequisite() time.Time {
	dest := t.survey()
	if dest.unseen && !t.project.targets.NeedsUnknown() { // a prerequisite is outside the project
		return time.Now()
	}
	newest := dest.newestUnbuilt
	if dest.unseen {
		newest = later(newest, dest.newestSource)
	}
	for _, s := range t.changed {
		mayBeEither := t.project.mayNeed(s.path) && !t.project.names(s.path) && !t.project.isSource(s.path)
		if mayBeEither && !s.renews {
			newest = later(newest, s.time)
		}
	}
	return newest
}

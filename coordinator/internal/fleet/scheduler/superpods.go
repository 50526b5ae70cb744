package scheduler

import (
	"cmp"
	"slices"

	"skerry.internal/internal/api/superpod"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// superPodLabel is the label by which an operator names a runner's SuperPoD before any rank has reported it.
const superPodLabel = "superpod"

// The distances between two runners, in the order of preference.
const (
	sameSuperPod = iota
	unknownSuperPod
	otherSuperPod
)

// LearnSuperPods remembers the SuperPoDs that a gang's ranks report.
func (s *Scheduler) LearnSuperPods(g *skerryv1.Gang) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range g.GetMembers() {
		runner := m.GetRank().GetRunner()
		if pod := superpod.Of(m.GetHost()); pod != "" && s.links.Get(runner) != nil {
			s.superPods[runner] = pod
		}
	}
}

// NearestFirst sorts runners: those in the SuperPoD of first come first, and those in another come last.
func (s *Scheduler) NearestFirst(first string, others []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nearestFirst(first, others)
}

// nearestFirst compares two runners by their ranks' reports if both have one, and else by their labels. It needs mu.
func (s *Scheduler) nearestFirst(first string, others []string) {
	view := s.store.Read()
	distance := func(other string) int {
		a, b := s.superPods[first], s.superPods[other]
		if a == "" || b == "" {
			a, b = view.Runner(first).GetLabels()[superPodLabel], view.Runner(other).GetLabels()[superPodLabel]
		}
		switch {
		case a == "" || b == "":
			return unknownSuperPod
		case a == b:
			return sameSuperPod
		}
		return otherSuperPod
	}
	slices.SortStableFunc(others, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
}

// GroupBySuperPod returns the runners of ranks 1 and up in an order in which the reported SuperPoDs do not alternate.
// It keeps an order that is valid, because a rank that changes its number must get ready again.
func (s *Scheduler) GroupBySuperPod(first string, others []string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all, podOf := slices.Concat([]string{first}, others), func(runner string) string { return s.superPods[runner] }
	if !superpod.Alternate(all, podOf) {
		return others
	}
	firstRank := map[string]int{}
	for rank, runner := range slices.Backward(all) {
		firstRank[podOf(runner)] = rank
	}
	slices.SortStableFunc(all, func(a, b string) int { return cmp.Compare(firstRank[podOf(a)], firstRank[podOf(b)]) })
	return all[1:]
}

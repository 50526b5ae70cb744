package scheduler

import "skerry.internal/coordinator/state"

// visitVersion is the cluster's command version from which it has visits.
const visitVersion = 10

// Settings are the coordinator's keys in `scheduler`.
type Settings struct {
	// Visits is "on", "off", or "" for what the cluster was created with.
	Visits       string
	MaxVisitSize uint64
	// InterchangeableBy are the labels in which a visited runner must equal the home.
	InterchangeableBy []string
	ProjectWeights    map[string]float64
}

// Settings returns the current ones.
func (s *Scheduler) Settings() Settings { return s.settings() }

// KnowsVisits reports whether all coordinators do. An older leader would never start a command that a permanent runner holds.
func KnowsVisits(view state.Reader) bool { return view.ActiveVersion() >= visitVersion }

// Visits reports whether workspaces may visit other runners.
func (s *Scheduler) Visits() bool {
	key := s.settings().Visits
	return KnowsVisits(s.store.Read()) && (key == "on" || key == "" && s.store.Read().Cluster().GetVisits())
}

// Orders reports whether a new request for a runner's chips needs the leader's grant. Otherwise the runner's own
// queue orders it, which is as good if the cluster has no other runner and no weights of projects.
func (s *Scheduler) Orders(runner string) bool {
	l := s.links.Get(runner)
	if l == nil || l.IsPilot || l.Inventory().Scheduling == nil || !KnowsVisits(s.store.Read()) {
		return false
	}
	shared := s.Visits() && s.links.Count() > 1
	return shared || len(s.settings().ProjectWeights) > 0 || s.Reserved(runner) || s.isTakingOver()
}

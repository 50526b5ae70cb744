package links

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// instanceLevel is the API level from which a runner knows instances.
	instanceLevel = 4
	// buildLevel is the one from which it keeps build records.
	buildLevel = 5
	// treeLevel is the one from which it stores layers as trees.
	treeLevel = 5
	// groupLevel is the one from which it has groups of instances.
	groupLevel = 5
	// handoverLevel is the one from which pilots hand their instances over.
	handoverLevel = 6
	// historyLevel is the one from which it reports records for the history, and lists usage.
	historyLevel = 6
	// recipeLevel is the one from which it keeps recipes.
	recipeLevel = 6
	// authorLevel is the one from which it does not guess a recipe's command.
	authorLevel = 7
	// chainLevel is the one from which it keeps chains, and artifacts that are directories.
	chainLevel = 8
	// endedLevel is the one from which it lists all agents' ended executions.
	endedLevel = 7
	// copyLimitLevel is the one from which it limits the copies of images that their owners request.
	copyLimitLevel = 9
	// reportLag is how long a runner's report may take to include a new instance.
	reportLag = 3 * time.Second
)

// KnowsInstances reports whether the runner's version has instances.
func (l *Link) KnowsInstances() bool { return l.APILevel >= instanceLevel }

// KnowsGroups reports whether the runner's version has groups of instances and named volumes.
func (l *Link) KnowsGroups() bool { return l.APILevel >= groupLevel }

// HandsOver reports whether the runner's version moves instances and named volumes between pilots and storage runners.
func (l *Link) HandsOver() bool { return l.APILevel >= handoverLevel && l.MovesInstances() }

// KeepsHistory reports whether the runner serves RunnerHistoryService.
func (l *Link) KeepsHistory() bool { return l.APILevel >= historyLevel }

// KeepsRecipes reports whether the runner serves RecipeControlService, and forks recipes.
func (l *Link) KeepsRecipes() bool { return l.APILevel >= recipeLevel }

// TracesAuthors reports whether the runner follows content to its author, and serves RerunControlService.
func (l *Link) TracesAuthors() bool { return l.APILevel >= authorLevel }

// KnowsChains reports whether the runner keeps chains and directories, and serves ReplayControlService.
func (l *Link) KnowsChains() bool { return l.APILevel >= chainLevel }

// ListsEnded reports whether the runner lists all agents' ended executions. An older one returns none.
func (l *Link) ListsEnded() bool { return l.APILevel >= endedLevel }

// LimitsCopies reports whether the runner knows CopyImageRequest.Requested.
func (l *Link) LimitsCopies() bool { return l.APILevel >= copyLimitLevel }

// KnowsBuilds reports whether the runner serves BuildService.
func (l *Link) KnowsBuilds() bool { return l.APILevel >= buildLevel }

// ReadsLayerTrees reports whether the runner can use an image whose layers are trees.
func (l *Link) ReadsLayerTrees() bool { return l.APILevel >= treeLevel }

// MovesInstances reports whether the runner serves InstanceControlService.
func (l *Link) MovesInstances() bool { return l.Census.Report().GetMovesInstances() }

// ReportsFreed reports whether the runner says when a refused start may fit, and can check a start without admitting it.
func (l *Link) ReportsFreed() bool { return l.Census.Report().GetFreed() != 0 }

// Freed compares two reports. places is negative if it is unknown.
func Freed(old, now *skerryv1.InstanceReport) (places int, freed bool) {
	before, after := old.GetSummary(), now.GetSummary()
	if now.GetFreed() == 0 {
		return -1, old == nil || after.GetLive() < before.GetLive()
	}
	return int(now.GetPlaces()), now.GetFreed() != old.GetFreed() || after.GetMax() != before.GetMax() || after.GetReserve() != before.GetReserve()
}

// Census is what the leader knows of the instances on one runner. Nothing of it is in
// the replicated state. The methods that only read accept a nil Census.
type Census struct {
	// AwaitingImage counts the starts that wait for a copy of their image, before BeginStart.
	AwaitingImage atomic.Int32

	mu     sync.Mutex
	report *skerryv1.InstanceReport
	// guests have, or had, instances there, and so may have executions without a workspace.
	guests map[string]bool
	starts []*start
	// newVolumes and newGroups have when each was added.
	newVolumes map[agentVolume]time.Time
	newGroups  map[agentGroup]time.Time
	// ended is when an instance may last have ended.
	ended time.Time
	// started is when it last took a start.
	started time.Time
}

// start is an instance that the report may lack. until is zero while its call is in flight.
type start struct {
	agent string
	until time.Time
}

// Take stores a runner's report.
func (c *Census) Take(report *skerryv1.InstanceReport) {
	if s := report.GetSummary(); s != nil {
		s.Emulates = slices.DeleteFunc(platform.Known(), func(architecture string) bool { return !slices.Contains(s.Emulates, architecture) })
		for _, text := range []*string{&s.Problem, &s.Architecture, &s.RootMode, &s.Layer, &report.ProxyOnly} {
			*text = input.Clip(*text, input.MaxDetail)
		}
	}
	for _, a := range report.GetAgents() {
		c.AddGuest(a.GetAgent())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if report.GetSummary().GetLive() < c.report.GetSummary().GetLive() {
		c.ended = time.Now()
	}
	c.report = report
	c.dropReportedVolumes()
	c.dropReportedGroups()
}

// Report returns the last report, which the caller must not change.
func (c *Census) Report() *skerryv1.InstanceReport {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.report
}

// AddGuest notes that an agent uses instances on the runner.
func (c *Census) AddGuest(agent string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.guests == nil {
		c.guests = map[string]bool{}
	}
	c.guests[agent] = true
}

// RemoveGuest undoes AddGuest.
func (c *Census) RemoveGuest(agent string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.guests, agent)
}

// HasGuest reports whether an agent may have instances, or their commands, on the runner.
func (c *Census) HasGuest(agent string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.guests[agent]
}

// HasGroup reports whether the last report lists an agent's group.
func (c *Census) HasGroup(agent, group string) bool {
	return slices.ContainsFunc(c.Report().GetAgents(), func(a *skerryv1.AgentInstances) bool {
		return a.GetAgent() == agent && slices.Contains(a.GetGroups(), group)
	})
}

// BeginStart counts an instance until the report includes it. refused says that the
// runner certainly did not start it.
func (c *Census) BeginStart(agent string) (end func(refused bool)) {
	c.AddGuest(agent)
	s := &start{agent: agent}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starts = append(c.recent(), s)
	return func(refused bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.until = time.Now().Add(reportLag); refused {
			c.starts = slices.DeleteFunc(c.starts, func(other *start) bool { return other == s })
		} else {
			c.started = time.Now()
		}
	}
}

// StartedWithin reports whether the runner has recently taken a start.
func (c *Census) StartedWithin(d time.Duration) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Since(c.started) < d
}

// recent needs mu.
func (c *Census) recent() []*start {
	now := time.Now()
	before := len(c.starts)
	c.starts = slices.DeleteFunc(c.starts, func(s *start) bool { return !s.until.IsZero() && s.until.Before(now) })
	if len(c.starts) < before { // a short life can lie between two reports
		c.ended = now
	}
	return c.starts
}

// Live returns an upper limit of the number of live instances. A new one may count twice.
func (c *Census) Live() uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.report.GetSummary().GetLive() + uint32(len(c.recent()))
}

// EndedSince reports whether an instance may have ended after a time.
func (c *Census) EndedSince(t time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent()
	return c.ended.After(t)
}

// LiveOf is Live for some agents.
func (c *Census) LiveOf(agents map[string]bool) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	live, _ := Sum(c.report, agents)
	for _, s := range c.recent() {
		if agents[s.agent] {
			live++
		}
	}
	return live
}

// Sum adds up the live instances and the writable layers of some agents in a report.
func Sum(report *skerryv1.InstanceReport, agents map[string]bool) (live uint32, diskBytes uint64) {
	for _, a := range report.GetAgents() {
		if agents[a.GetAgent()] {
			live, diskBytes = live+a.GetLive(), diskBytes+a.GetDiskBytes()
		}
	}
	return live, diskBytes
}

// Census returns that of a runner's current or last link. It returns nil if the runner
// has not connected to this leader.
func (s *Set) Census(name string) *Census {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.censuses[name]
}

// Sample returns up to n connected pilots, or other runners, at random.
func (s *Set) Sample(n int, pilots bool) (names []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for name := range s.byKind[pilots] { // it starts at a random element
		if len(names) == n {
			break
		}
		names = append(names, name)
	}
	return names
}

// Hosts lists the runners, connected or not, that have an agent as a guest.
func (s *Set) Hosts(agent string) (names []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for name, c := range s.censuses {
		if c.HasGuest(agent) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// KeepCensuses forgets the runners that no longer exist.
func (s *Set) KeepCensuses(exists func(name string) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.censuses {
		if s.byName[name] == nil && !exists(name) {
			delete(s.censuses, name)
		}
	}
}

package links

import (
	"hash/fnv"
	"maps"
	"slices"
	"time"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// maxRecordedGroups limits the groups in one runner's record.
const maxRecordedGroups = 4096

type agentGroup struct{ agent, name string }

// AddGroup notes a group that the runner's report may still lack.
func (c *Census) AddGroup(agent, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newGroups == nil {
		c.newGroups = map[agentGroup]time.Time{}
	}
	c.newGroups[agentGroup{agent, name}] = time.Now()
}

// dropReportedGroups forgets the new groups of which a report that arrives now must know. It needs mu.
func (c *Census) dropReportedGroups() {
	maps.DeleteFunc(c.newGroups, func(_ agentGroup, added time.Time) bool { return time.Since(added) > reportLag })
}

// RecordGroups adds each agent's groups to the holdings of the census's runner. The groups of an agent that has too many stay unknown.
func (c *Census) RecordGroups(held *raftlogv1.Holdings) {
	if c.Report() == nil {
		return
	}
	byAgent, left := c.groupHashes(), maxRecordedGroups
	for _, h := range held.GetAgents() {
		hashes := slices.Compact(slices.Sorted(slices.Values(byAgent[h.GetAgent()])))
		if h.GetInstances() == 0 || len(hashes) > left {
			continue
		}
		h.GroupsKnown = true
		h.GroupHashes = hashes
		left -= len(hashes)
	}
}

func (c *Census) groupHashes() map[string][]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	byAgent := map[string][]uint64{}
	for _, a := range c.report.GetAgents() {
		for _, name := range a.GetGroups() {
			byAgent[a.GetAgent()] = append(byAgent[a.GetAgent()], groupHash(name))
		}
	}
	for g := range c.newGroups {
		byAgent[g.agent] = append(byAgent[g.agent], groupHash(g.name))
	}
	return byAgent
}

// MayHoldGroup reports whether an agent's holding on a runner may include a member of a group.
func MayHoldGroup(h *raftlogv1.Holding, name string) bool {
	if h.GetGroupsKnown() {
		return slices.Contains(h.GetGroupHashes(), groupHash(name))
	}
	return h.GetInstances() > 0
}

// groupHash is stored in the replicated state, so it must not change.
func groupHash(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // it cannot fail
	return h.Sum64()
}

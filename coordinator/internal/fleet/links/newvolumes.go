package links

import (
	"maps"
	"slices"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type agentVolume struct{ agent, name string }

// AddVolume notes a named volume that the runner's report may still lack. If the runner fails
// before its next report, the volume is then not mistaken for one that does not exist.
func (c *Census) AddVolume(agent, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newVolumes == nil {
		c.newVolumes = map[agentVolume]time.Time{}
	}
	c.newVolumes[agentVolume{agent, name}] = time.Now()
}

// RemoveVolume undoes AddVolume.
func (c *Census) RemoveVolume(agent, name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.newVolumes, agentVolume{agent, name})
}

// dropReportedVolumes forgets the new volumes of which a report that arrives now must know. It needs mu.
func (c *Census) dropReportedVolumes() {
	maps.DeleteFunc(c.newVolumes, func(_ agentVolume, added time.Time) bool { return time.Since(added) > reportLag })
}

// NewVolumes returns the names of the volumes that the last report may lack, by agent.
func (c *Census) NewVolumes() map[string][]string {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	byAgent := map[string][]string{}
	for v := range c.newVolumes {
		byAgent[v.agent] = append(byAgent[v.agent], v.name)
	}
	return byAgent
}

// HasNamedVolume reports whether an agent's named volume is in the last report, or was added since.
func (c *Census) HasNamedVolume(agent, name string) bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	_, isNew := c.newVolumes[agentVolume{agent, name}]
	return isNew || slices.ContainsFunc(c.report.GetAgents(), func(a *skerryv1.AgentInstances) bool {
		return a.GetAgent() == agent && slices.Contains(a.GetNamedVolumes(), name)
	})
}

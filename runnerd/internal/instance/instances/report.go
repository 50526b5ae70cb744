package instances

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
)

// Report counts the instances for the coordinator. It names the root mode and the layer
// once an instance with an image has started, because probing for them takes time.
func (m *Manager) Report() *skerryv1.InstanceReport {
	limits, proxyOnly := m.cfg.Limits(), m.cfg.Launcher.ProxyOnly()
	summary := &skerryv1.RunnerInstances{Architecture: runtime.GOARCH, Max: uint32(limits.Max), Reserve: uint32(limits.Reserve)}
	agents := agentReports{}
	for agent, size := range m.cfg.Images.StoredBytes() {
		agents.of(agent).DiskBytes = size
	}
	freed, live := m.capacity.freed.Load(), 0 // before the count, which then includes its cause
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.byID {
		r := x.Record()
		agents.addInstance(r, x.Workspace())
		if r.Live() || !r.Deleting && r.Copies.Saving(time.Now()) {
			summary.Live++
		} else {
			summary.Stopped++
		}
		if r.Live() {
			live++
		}
		if r.Live() && r.Status.Layer != "" {
			m.rootMode, m.layer = r.Status.RootMode, r.Status.Layer
		}
	}
	for agent, names := range m.groups.Names() {
		agents.of(agent).Groups = names
	}
	for _, v := range m.volumes.All() {
		a := agents.of(v.Agent)
		a.DiskBytes += uint64(v.Size.Bytes)
		if v.Name != "" {
			a.NamedVolumes = append(a.NamedVolumes, v.Name)
		}
	}
	summary.RootMode, summary.Layer = m.rootMode, m.layer
	return &skerryv1.InstanceReport{Summary: summary, MovesInstances: true, ProxyOnly: proxyOnly, Agents: agents.sorted(),
		Freed: freed + 1, Places: uint32(m.capacity.gate.Places(limits.Max, live))}
}

type agentReports map[string]*skerryv1.AgentInstances

// of adds the agent if it is missing.
func (all agentReports) of(agent string) *skerryv1.AgentInstances {
	if all[agent] == nil {
		all[agent] = &skerryv1.AgentInstances{Agent: agent}
	}
	return all[agent]
}

func (all agentReports) addInstance(r *instancestate.Record, w *workspace.Workspace) {
	a := all.of(r.Status.Agent)
	a.DiskBytes += r.Status.DiskBytes
	if r.Is(skerryv1.InstanceStopped) && !r.Deleting {
		a.Stopped++
	}
	if !r.Live() {
		return
	}
	a.Live++
	if w != nil && !slices.Contains(a.Workspaces, w.ID) {
		a.Workspaces = append(a.Workspaces, w.ID)
	}
}

// sorted makes equal reports compare equal.
func (all agentReports) sorted() []*skerryv1.AgentInstances {
	for _, a := range all {
		slices.Sort(a.Workspaces)
		slices.Sort(a.NamedVolumes)
	}
	return slices.SortedFunc(maps.Values(all), func(a, b *skerryv1.AgentInstances) int { return cmp.Compare(a.Agent, b.Agent) })
}

package instances

import (
	"cmp"
	"maps"
	"runtime"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Report counts the instances for the coordinator. It names the root mode and the layer
// once an instance with an image has started, because probing for them takes time.
func (m *Manager) Report() *skerryv1.InstanceReport {
	limits := m.cfg.Limits()
	summary := &skerryv1.RunnerInstances{Architecture: runtime.GOARCH, Max: uint32(limits.Max), Reserve: uint32(limits.Reserve)}
	agents := map[string]*skerryv1.AgentInstances{}
	for agent, size := range m.cfg.Images.StoredBytes() {
		agents[agent] = &skerryv1.AgentInstances{Agent: agent, DiskBytes: size}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.byID {
		a := cmp.Or(agents[x.agent], &skerryv1.AgentInstances{Agent: x.agent})
		agents[x.agent], a.DiskBytes = a, a.DiskBytes+x.status.DiskBytes
		if x.status.State == skerryv1.InstanceStopped && !x.Deleting {
			a.Stopped++
		}
		if x.run == nil && x.Copies.saving() && !x.Deleting {
			summary.Live++
			continue
		}
		if x.run == nil {
			summary.Stopped++
			continue
		}
		summary.Live++
		if a.Live++; x.workspace != nil && !slices.Contains(a.Workspaces, x.workspace.ID) {
			a.Workspaces = append(a.Workspaces, x.workspace.ID)
			slices.Sort(a.Workspaces)
		}
		if x.status.Layer != "" {
			m.rootMode, m.layer = x.status.RootMode, x.status.Layer
		}
	}
	for _, g := range m.groups {
		g.addTo(agents[g.agent])
	}
	for _, v := range m.named {
		a := cmp.Or(agents[v.agent], &skerryv1.AgentInstances{Agent: v.agent})
		agents[v.agent] = a
		a.DiskBytes += uint64(v.last.Bytes)
		if !v.isCopy() {
			a.NamedVolumes = append(a.NamedVolumes, v.name)
		}
	}
	for _, a := range agents {
		slices.Sort(a.NamedVolumes)
	}
	summary.RootMode, summary.Layer = m.rootMode, m.layer
	return &skerryv1.InstanceReport{Summary: summary, MovesInstances: true, ProxyOnly: m.cfg.Launcher.ProxyOnly(),
		Agents: slices.SortedFunc(maps.Values(agents), func(a, b *skerryv1.AgentInstances) int { return cmp.Compare(a.Agent, b.Agent) })}
}

// addTo keeps the names sorted, so that equal reports compare equal. It needs the Manager's lock.
func (g *group) addTo(a *skerryv1.AgentInstances) {
	for _, v := range g.volumes {
		a.DiskBytes += uint64(v.last.Bytes)
	}
	if i, listed := slices.BinarySearch(a.Groups, g.name); !listed && g.exists() {
		a.Groups = slices.Insert(a.Groups, i, g.name)
	}
}

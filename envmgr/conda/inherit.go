package conda

import (
	"context"
	"slices"

	"skerry.internal/envmgr"
)

// InheritSources adds the parent's channels to those of a change, because a solve
// covers all installed packages. Channels that the change names come first, and
// displace earlier ones from which nothing is installed.
func (m *Manager) InheritSources(ctx context.Context, c envmgr.Change, parent envmgr.Revision) (envmgr.Sources, error) {
	var inUse []string
	for _, p := range parent.Packages {
		if channel, _, _ := fileName(p); p.Manager == "conda" && !slices.Contains(inUse, channel) {
			inUse = append(inUse, channel)
		}
	}
	s, explicit := c.Sources, len(c.Channels) > 0
	s.Channels, s.Hosts, s.SiteHosts = nil, slices.Clone(s.Hosts), slices.Clone(s.SiteHosts)
	if explicit {
		s.Channels = slices.Clone(c.Sources.Channels)
	}
	for _, channel := range slices.Concat(parent.Channels, parent.Change.Sources.Channels, inUse) {
		if !explicit || slices.Contains(inUse, channel) {
			m.addEarlier(ctx, &s, channel)
		}
	}
	for i, channel := range c.Sources.Channels {
		secondDefault := i == 0 && s.Preset != "" && channelOf(s.Channels, defaultChannel) != "" && !slices.Contains(m.named(c), channel)
		if !secondDefault && !slices.Contains(s.Channels, channel) {
			s.Channels = append(s.Channels, channel)
		}
	}
	return s, m.hosts(ctx, &s)
}

// addEarlier adds a recorded channel if today's policy allows it. The URL may come
// from another runner or from a package's script. A mirror is replaced by this runner's.
func (m *Manager) addEarlier(ctx context.Context, s *envmgr.Sources, channel string) {
	if !isURL(channel) {
		return
	}
	allowed := m.checkChannel("", channel) == nil || m.official(ctx, channel)
	if _, name, _ := cutLast(channel); (!allowed || m.mirrored(channel)) && m.checkChannel("", name) == nil {
		if channelOf(s.Channels, name) != "" || m.add(ctx, s, name) == nil {
			return
		}
	}
	if allowed && !slices.Contains(s.Channels, channel) {
		s.Channels = append(s.Channels, channel)
	}
}

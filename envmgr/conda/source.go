package conda

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

// Official is the preset that is the tool's own default, as the host has it
// configured.
const Official = "official"

// presets are where known mirrors have the channels, each below its name; "": the
// mirror has none.
var presets = map[string]string{
	"tuna":   "https://mirrors.tuna.tsinghua.edu.cn/anaconda/cloud/",
	"ustc":   "https://mirrors.ustc.edu.cn/anaconda/cloud/",
	"huawei": "",
}

// defaultChannel is used where neither call nor operator names one.
const defaultChannel = "conda-forge"

// channelName is a channel below a mirror's or the official address.
var channelName = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}(/[A-Za-z0-9][A-Za-z0-9._-]{0,63}){0,3}$`)

func fieldOf(list string, i int) string { return fmt.Sprintf("%s[%d]", list, i) }

func isURL(channel string) bool { return strings.Contains(channel, ":") }

// Sources implements envmgr.Manager: the call's channels, else the operator's.
func (m *Manager) Sources(ctx context.Context, c envmgr.Change) (envmgr.Sources, error) {
	s := envmgr.Sources{Offline: m.cfg.Offline}
	switch {
	case c.IndexURL != "":
		return s, envmgr.Refuse(envmgr.Invalid, "indexUrl", "use channels, or manager pip", "conda has no index")
	case len(c.Wheels) > 0:
		return s, envmgr.Refuse(envmgr.Invalid, "packages", "install it with manager pip, over conda's packages", "a wheel is not a conda package")
	}
	for i, channel := range c.Channels {
		if err := m.checkChannel(fieldOf("channels", i), channel); err != nil && !m.official(ctx, channel) {
			return s, err
		}
		if err := m.add(ctx, &s, channel); err != nil {
			return s, err
		}
	}
	further := m.named(c)
	if len(c.Channels) == 0 && (c.Lock == nil || len(further) == 0) {
		if err := m.defaults(ctx, &s); err != nil {
			return s, err
		}
	}
	for _, channel := range further {
		if channelOf(s.Channels, channel) == "" {
			if err := m.add(ctx, &s, channel); err != nil {
				return s, err
			}
		}
	}
	return s, m.hosts(ctx, &s)
}

// named are the channels that packages and a lock name themselves. One of a lock
// that has a name here is taken by it: the runner's own mirror has the same files.
func (m *Manager) named(c envmgr.Change) []string {
	var out []string
	for _, text := range c.Packages {
		if spec, err := parseSpec(text); err == nil && spec.channel != "" {
			out = append(out, spec.channel)
		}
	}
	if c.Lock == nil {
		return out
	}
	for _, layer := range c.Lock.Layers {
		for _, p := range layer.Packages {
			if layer.Manager != "conda" {
				break
			}
			channel, _, _ := fileName(p)
			if _, name, _ := cutLast(channel); m.checkChannel("", name) == nil {
				channel = name
			}
			if !slices.Contains(out, channel) {
				out = append(out, channel)
			}
		}
	}
	return out
}

// defaults are the directories of a runner that is offline, else the channel of the
// preset.
func (m *Manager) defaults(ctx context.Context, s *envmgr.Sources) error {
	if !m.cfg.Offline {
		s.Preset = cmp.Or(m.cfg.Preset, Official)
		return m.add(ctx, s, defaultChannel)
	}
	if s.Channels = m.directories(); len(s.Channels) == 0 {
		return envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin to list one in environments.allow_channels, such as file:///srv/conda-forge", "this runner is offline and has no directory with a channel")
	}
	return nil
}

// directories are the operator's channels on the host's own disk.
func (m *Manager) directories() []string {
	var out []string
	for _, channel := range m.cfg.AllowChannels {
		if strings.HasPrefix(channel, "file:") {
			out = append(out, strings.TrimSuffix(channel, "/"))
		}
	}
	return out
}

// add adds a channel that was checked, by its URL.
func (m *Manager) add(ctx context.Context, s *envmgr.Sources, channel string) error {
	if here := channelOf(m.directories(), channel); m.cfg.Offline && here != "" {
		channel = here
	}
	if !isURL(channel) {
		base, preset := presets[m.cfg.Preset]
		switch {
		case m.cfg.Offline:
			return envmgr.Refuse(envmgr.NotAllowed, "channels", "leave it out", "the channel %s is on the network, and this runner installs from its own directories only (environments.offline)", channel)
		case preset && base == "":
			return envmgr.Refuse(envmgr.NoManager, "channels", "name a channel by its URL, or ask the runner's admin for another preset", "the mirror %s, which this runner uses, has no conda channels", m.cfg.Preset)
		case !preset:
			t, err := m.tool(ctx)
			if err != nil {
				return err
			}
			if channel = t.locate(channel); !usableMirror(channel) {
				return envmgr.Refuse(envmgr.NoManager, "channels", "ask the runner's admin to configure a mirror URL without credentials, which packages could read", "the host's conda configuration has no usable URL for the channel")
			}
		default:
			channel = base + channel
		}
	}
	channel = strings.TrimSuffix(channel, "/")
	if !slices.Contains(s.Channels, channel) {
		s.Channels = append(s.Channels, channel)
	}
	return nil
}

// hosts fills in what must be reached for the channels.
func (m *Manager) hosts(ctx context.Context, s *envmgr.Sources) error {
	for _, channel := range s.Channels {
		u, err := url.Parse(channel)
		if err != nil || u.User != nil || u.Scheme != "file" && u.Hostname() == "" {
			return envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin: the host's configuration of conda must give https URLs without credentials, which code of packages could read", "a channel has no address that can be used")
		}
		if u.Scheme != "file" {
			s.Hosts = append(s.Hosts, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])))
			if m.siteChannel(ctx, channel) {
				s.SiteHosts = append(s.SiteHosts, s.Hosts[len(s.Hosts)-1])
			}
		}
	}
	if !s.Offline && len(s.Hosts) > 0 {
		s.Hosts = append(s.Hosts, m.cfg.ExtraHosts...)
	}
	slices.Sort(s.Hosts)
	s.Hosts = slices.Compact(s.Hosts)
	slices.Sort(s.SiteHosts)
	s.SiteHosts = slices.Compact(s.SiteHosts)
	return nil
}

// siteChannel reports whether the operator or the host's configuration chose a URL.
func (m *Manager) siteChannel(ctx context.Context, channel string) bool {
	return m.listed(channel) || m.allowedBelow(presets[m.cfg.Preset], channel) || m.official(ctx, channel)
}

func (m *Manager) listed(channel string) bool {
	return slices.ContainsFunc(m.cfg.AllowChannels, func(a string) bool { return strings.TrimSuffix(a, "/") == strings.TrimSuffix(channel, "/") })
}

// resolve is channelOf that also knows mirrors whose URL does not end in the name.
func (t tool) resolve(urls []string, channel string) string {
	return cmp.Or(channelOf(urls, channel), channelOf(urls, t.locate(channel)))
}

// channelOf finds among URLs of channels the one that a name or URL means; "": none.
func channelOf(urls []string, channel string) string {
	for _, u := range urls {
		if u == strings.TrimSuffix(channel, "/") || !isURL(channel) && strings.HasSuffix(u, "/"+channel) {
			return u
		}
	}
	return ""
}

// checkChannel refuses a channel that an agent may not choose.
func (m *Manager) checkChannel(field, channel string) error {
	if err := envmgr.CheckText(field, channel, envmgr.MaxURL); err != nil {
		return err
	}
	allowed := m.listed(channel)
	if !isURL(channel) {
		if !channelName.MatchString(channel) || strings.Contains(channel, "..") {
			return envmgr.Refuse(envmgr.Invalid, field, "give a name such as conda-forge, or a URL", "%.80q is not a channel", channel)
		}
		if allowed || channel == defaultChannel {
			return nil
		}
		return m.notAllowed(field, channel)
	}
	if err := checkURL(channel); err != nil {
		return envmgr.Refuse(envmgr.Invalid, field, "give an https URL without credentials, query or fragment", "%.120q %v", envmgr.ShownURL(channel), err)
	}
	offline := m.cfg.Offline && !strings.HasPrefix(channel, "file:")
	if !offline && (allowed || m.mirrored(channel) || slices.Contains(m.cfg.AllowChannels, "*") && strings.HasPrefix(channel, "https:")) {
		return nil
	}
	return m.notAllowed(field, channel)
}

// mirrored tells whether a URL is an allowed channel at a known mirror.
func (m *Manager) mirrored(channel string) bool {
	for _, base := range presets {
		if m.allowedBelow(base, channel) {
			return true
		}
	}
	return false
}

// official tells whether a URL is an allowed channel where the tool itself looks for it.
func (m *Manager) official(ctx context.Context, channel string) bool {
	if m.cfg.Offline || !isURL(channel) {
		return false
	}
	t, err := m.tool(ctx)
	return err == nil && (m.allowedBelow(t.base, channel) || slices.ContainsFunc(append([]string{defaultChannel}, m.cfg.AllowChannels...), func(name string) bool {
		return channelName.MatchString(name) && t.locate(name) == strings.TrimSuffix(channel, "/")
	}))
}

func (m *Manager) allowedBelow(base, channel string) bool {
	name, ok := strings.CutPrefix(strings.TrimSuffix(channel, "/"), base)
	return ok && base != "" && (name == defaultChannel || slices.Contains(m.cfg.AllowChannels, name))
}

func (m *Manager) notAllowed(field, channel string) error {
	return envmgr.Refuse(envmgr.NotAllowed, field, "use one of: "+strings.Join(append([]string{defaultChannel}, m.cfg.AllowChannels...), ", ")+"; or ask the runner's admin (environments.allow_channels)",
		"%.120q is not among the channels of this runner", channel)
}

// checkURL refuses what is no plain address of a channel.
func checkURL(text string) error {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Opaque != "" || strings.ContainsAny(text, " \\\"'`<>{}|^[],;=") || strings.Contains(u.Path, "::"):
		return problem("is not a URL of a channel")
	case u.User != nil || strings.Contains(text, "@"):
		return problem("has credentials")
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "" || strings.Contains(text, "#"):
		return problem("has a query or a fragment")
	case strings.Contains(u.Path, "..") || strings.Contains(text, "%"):
		return problem("has .. or % in its path")
	case u.Scheme == "file" && u.Host == "" && strings.HasPrefix(u.Path, "/"):
		return nil
	case u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "":
		return problem("is neither https nor http nor file")
	}
	return nil
}

// CheckChannels refuses what an operator's configuration may not have.
func CheckChannels(channels []string) error {
	for _, c := range channels {
		switch {
		case c == "*":
		case c == "defaults":
			return fmt.Errorf("%q is not a single channel: list its URLs", c)
		case !isURL(c) && !channelName.MatchString(c):
			return fmt.Errorf("%q is not a name of a channel", c)
		case isURL(c):
			if err := checkURL(c); err != nil {
				return fmt.Errorf("%q %w", c, err)
			}
		}
	}
	return nil
}

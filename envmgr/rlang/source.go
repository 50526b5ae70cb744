package rlang

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/linux/hostprobe"
)

// Official is the preset that is R's own default, as the host has it configured.
const Official = "official"

// mirror has the repositories of a preset.
type mirror struct{ cran, bioconductor string }

// presets are known mirrors; one without Bioconductor has none.
var presets = map[string]mirror{
	"tuna":   {"https://mirrors.tuna.tsinghua.edu.cn/CRAN/", "https://mirrors.tuna.tsinghua.edu.cn/bioconductor"},
	"ustc":   {"https://mirrors.ustc.edu.cn/CRAN/", "https://mirrors.ustc.edu.cn/bioc/"},
	"huawei": {"https://mirrors.huaweicloud.com/CRAN/", ""},
}

// site is what R would use on this host.
type site struct {
	mirror
	version string
}

// Sources implements envmgr.Manager.
func (m *Manager) Sources(ctx context.Context, c envmgr.Change) (envmgr.Sources, error) {
	s := envmgr.Sources{Preset: m.cfg.Preset, Offline: m.cfg.Offline, Repositories: map[string]string{}}
	switch {
	case c.IndexURL != "":
		return s, envmgr.Refuse(envmgr.Invalid, "indexUrl", "leave it out: the runner's admin chooses the repositories", "R has no index")
	case len(c.Channels) > 0:
		return s, envmgr.Refuse(envmgr.Invalid, "channels", "leave them out", "R has no channels")
	case len(c.Wheels) > 0:
		return s, envmgr.Refuse(envmgr.Invalid, "packages", "name R packages", "a wheel is a Python package")
	case c.Python != "":
		return s, envmgr.Refuse(envmgr.Invalid, "python", "leave it out", "an R environment has no Python")
	}
	use, err := m.mirror(ctx, c)
	if err != nil {
		return s, err
	}
	for _, u := range []*string{&use.cran, &use.bioconductor} {
		if *u == "" {
			continue
		}
		switch host, err := hostOf(*u); {
		case err != nil:
			return s, err
		case host != "" && s.Offline:
			*u = ""
		case host != "":
			s.Hosts = append(s.Hosts, host)
		}
	}
	if use == (mirror{}) {
		return s, envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin to set environments.cran, or a preset", "this runner has no repository of R packages")
	}
	if s.Bioconductor = strings.TrimSuffix(use.bioconductor, "/"); use.cran != "" {
		s.Repositories["CRAN"] = use.cran
	}
	s.SiteHosts = slices.Compact(slices.Sorted(slices.Values(s.Hosts))) // agents cannot choose a repository
	if !s.Offline {
		s.Hosts = append(s.Hosts, m.cfg.ExtraHosts...)
	}
	slices.Sort(s.Hosts)
	s.Hosts = slices.Compact(s.Hosts)
	return s, nil
}

// mirror returns the operator's repositories, else the preset's. R's own Bioconductor is
// used only on request, as install.packages does not use it and a firewall may block it.
func (m *Manager) mirror(ctx context.Context, c envmgr.Change) (mirror, error) {
	use, preset := presets[m.cfg.Preset]
	if !preset && m.Available(ctx) == nil {
		at, err := m.site(ctx)
		if err != nil {
			return use, err
		}
		if use = at.mirror; !c.Bioconductor {
			use.bioconductor = ""
		}
	}
	return mirror{cmp.Or(m.cfg.CRAN, use.cran), cmp.Or(m.cfg.Bioconductor, use.bioconductor)}, nil
}

// RVersion returns the version of the host's R.
func (m *Manager) RVersion(ctx context.Context) (string, error) {
	at, err := m.site(ctx)
	return at.version, err
}

// hostOf gives what a step must reach for a repository; "" for a directory.
func hostOf(text string) (string, error) {
	u, err := url.Parse(text)
	bad := envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin: give https, http or file URLs (environments.cran)", "the repository %.200q is not a URL", text)
	if err != nil || strings.ContainsAny(text, " \t\r\n=") {
		return "", bad
	}
	switch {
	case u.Scheme == "file" && u.Host == "" && strings.HasPrefix(u.Path, "/"):
		return "", nil
	case u.User != nil: // code of packages could read them
		return "", envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin to give one without: code of packages could read them", "the repository at %s has credentials", u.Host)
	case (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "":
		return "", bad
	case u.Port() != "":
		return u.Host, nil
	}
	return net.JoinHostPort(u.Hostname(), map[string]string{"http": "80", "https": "443"}[u.Scheme]), nil
}

// askSite has the host's R say what it would use, with the site's own profile: the
// default is in no other place.
const askSite = `repo <- function(name) if (name %in% names(getOption("repos"))) getOption("repos")[[name]] else ""; cran <- repo("CRAN"); ` +
	`try(setRepositories(ind = 2), silent = TRUE); writeLines(c(cran, sub("/packages/[^/]*/bioc/?$", "", repo("BioCsoft")), format(getRversion())))`

const siteTimeout = 30 * time.Second

// site asks once; a later configuration takes a restart of the daemon.
func (m *Manager) site(ctx context.Context) (site, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.asked != nil {
		return *m.asked, nil
	}
	out, err := hostprobe.Output(ctx, siteTimeout, m.cfg.Interpreter, "--no-save", "--no-restore", "--no-environ", "--no-init-file", "--no-echo", "-e", askSite)
	if hostprobe.Inconclusive(err) {
		return site{}, err
	}
	lines := strings.Split(strings.TrimRight(string(out), "\n"), "\n")
	if err != nil || len(lines) != 3 {
		return site{}, envmgr.Refuse(envmgr.NoManager, "", "ask the runner's admin", "the host's %s does not respond: %v", m.cfg.Interpreter, err)
	}
	at := site{mirror{lines[0], lines[1]}, lines[2]}
	if at.cran == "@CRAN@" { // R asks people then
		at.cran = ""
	}
	m.asked = &at
	return at, nil
}

// Preset tells whether there is one of this name.
func Preset(name string) bool { return name == Official || presets[name].cran != "" }

// CheckRepository refuses what an operator's configuration may not have.
func CheckRepository(text string) error {
	if text == "" {
		return nil
	}
	if _, err := hostOf(text); err != nil {
		return fmt.Errorf("%q is not an https, http or file URL", text)
	}
	return nil
}

func sortedKeys(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }

package pip

import (
	"context"
	"net/url"
	"path"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/linux/hostprobe"
)

// urlSource is the Source of a package that is fetched from its URL, not found in an index.
const urlSource = "url"

var (
	archiveName = lazyre.New(`^\w[\w.!+-]{0,250}$`)
	urlDigest   = lazyre.New(`^(?:md5|sha1|sha224|sha256|sha384|sha512)=[0-9a-f]{32,128}$`)
)

// checkArchiveURL is checkGitURL for a wheel or a source archive.
func (m *Manager) checkArchiveURL(field, text string) (location, egg string, err error) {
	location, fragment, _ := strings.Cut(text, "#")
	if _, err := m.checkLocation(context.Background(), field, location); err != nil {
		return "", "", err
	}
	invalid := envmgr.Refuse(envmgr.Invalid, field, "write https://HOST/PATH/FILE[#sha256=DIGEST][&subdirectory=DIR]", "%.120q is not a supported archive URL", text)
	file, err := url.PathUnescape(path.Base(location))
	if err != nil || !archiveName.MatchString(file) || strings.Contains(fragment, "..") {
		return "", "", invalid
	}
	if strings.HasSuffix(file, ".whl") {
		egg, _, _ = strings.Cut(file, "-")
	}
	var kept []string
	for parameter := range strings.SplitSeq(fragment, "&") {
		switch {
		case gitEgg.MatchString(parameter):
			egg = strings.TrimPrefix(parameter, "egg=")
		case gitDirectory.MatchString(parameter), urlDigest.MatchString(parameter):
			kept = append(kept, parameter)
		case parameter != "":
			return "", "", invalid
		}
	}
	return strings.TrimSuffix(location+"#"+strings.Join(kept, "&"), "#"), egg, nil
}

// checkLocation applies the source policy to the URL of an archive or of a page of links.
// site reports that the operator chose the source.
func (m *Manager) checkLocation(ctx context.Context, field, text string) (site bool, err error) {
	if err := checkURL(field, text); err != nil {
		return false, err
	}
	if m.cfg.Offline {
		return false, envmgr.Refuse(envmgr.NotAllowed, field, "upload the files to the workspace and give their path", "this runner is offline (environments.offline)")
	}
	sources, err := m.siteSources(ctx)
	if err != nil {
		return false, err
	}
	covers := func(source string) bool { return isBelow(source, text) }
	switch {
	case slices.ContainsFunc(sources, covers):
		return true, nil
	case slices.ContainsFunc(mapValues(Presets), covers), slices.Contains(m.cfg.AllowIndexes, "*") && strings.HasPrefix(text, "https://"):
		return false, nil
	}
	return false, envmgr.Refuse(envmgr.NotAllowed, field, "upload the files to the workspace and give their path, or ask the runner's admin to add the directory's URL to environments.allow_indexes",
		"%.120q is not below a source of this runner", text)
}

// siteSources are the URLs that the operator or the host's configuration of pip names.
func (m *Manager) siteSources(ctx context.Context) ([]string, error) {
	out := slices.Concat(m.cfg.AllowIndexes, m.gitOrigins())
	if preset, mirrored := Presets[m.cfg.Preset]; mirrored {
		return append(out, preset), nil
	}
	site, err := m.site(ctx) // without pip, the host names none
	if hostprobe.Inconclusive(err) {
		return nil, err
	}
	for _, host := range site.Files {
		out = append(out, "https://"+host)
	}
	return append(append(out, site.Index), site.ExtraIndexes...), nil
}

// isBelow reports whether a URL is the source, or is in its directory.
func isBelow(source, text string) bool {
	host, err := hostOf(source)
	if other, _ := hostOf(text); err != nil || host != other {
		return false
	}
	s, _ := url.Parse(source)
	u, _ := url.Parse(text)
	dir := s.Path
	if strings.HasSuffix(dir, ".html") {
		dir = path.Dir(dir)
	}
	return s.Scheme == u.Scheme && strings.HasPrefix(u.Path+"/", strings.TrimSuffix(dir, "/")+"/")
}

// addLocations adds the change's --find-links, and the hosts of all URLs that it names.
func (m *Manager) addLocations(ctx context.Context, c envmgr.Change, s *envmgr.Sources) error {
	const field = "--find-links"
	urls := archiveURLs(c)
	for _, link := range c.FindLinks {
		if !path.IsAbs(link) {
			urls = append(urls, link)
		} else if !slices.ContainsFunc(m.cfg.FindLinks, func(dir string) bool { return strings.HasPrefix(path.Clean(link)+"/", path.Clean(dir)+"/") }) {
			return envmgr.Refuse(envmgr.NotAllowed, field, "give a directory in the workspace, or ask the runner's admin (environments.find_links)", "%.120q is not a directory of this runner's packages", link)
		}
		s.FindLinks = append(slices.Clip(s.FindLinks), link)
	}
	for _, location := range urls {
		site, err := m.checkLocation(ctx, field, location)
		if err != nil {
			return err
		}
		host, _ := hostOf(location)
		if s.Hosts = sortedSet(s.Hosts, []string{host}); site {
			s.SiteHosts = sortedSet(s.SiteHosts, []string{host})
		}
	}
	return nil
}

// archiveURLs returns those of a checked change, without their fragments.
func archiveURLs(c envmgr.Change) (urls []string) {
	entries := slices.Concat(c.Packages, c.Constraints)
	if c.Lock != nil {
		entries = append(entries, lockedEntries(*c.Lock)...)
	}
	for _, entry := range entries {
		requirement, _, _ := strings.Cut(entry, " --")
		if parts := urlEntry.FindStringSubmatch(requirement); parts != nil && !strings.HasPrefix(parts[2], "git+") {
			location, _, _ := strings.Cut(parts[2], "#")
			urls = append(urls, location)
		}
	}
	return urls
}

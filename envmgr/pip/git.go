package pip

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/base/lazyre"
)

// gitSource is the Source of a package from a git repository. Its URL names the commit.
const gitSource = "git"

const gitAuthority = `(?:[A-Za-z0-9.-]+|\[[0-9a-f:]+\])(?::[0-9]+)?`

var (
	gitHost = regexp.MustCompile(`^(https?://)?(` + gitAuthority + `)/?$`)
	// gitURL captures the origin, path, ref and fragment.
	gitURL       = regexp.MustCompile(`^git\+(https?://` + gitAuthority + `)(/[\w.~/+-]+)(@\w[\w./+-]*)?(?:#(.+))?$`)
	gitCommit    = lazyre.New(`@(?:[0-9a-f]{40}|[0-9a-f]{64})(?:#|$)`)
	gitEgg       = regexp.MustCompile(`^egg=[\w.-]+(?:\[[\w.,-]*\])?$`)
	gitDirectory = regexp.MustCompile(`^subdirectory=\w[\w./-]*$`)
)

// GitOrigin returns an entry of Config.GitHosts as scheme://host:port.
func GitOrigin(entry string) (string, error) {
	m := gitHost.FindStringSubmatch(strings.ToLower(entry))
	if m == nil {
		return "", errors.New("is not a host with an optional port")
	}
	if m[1] == "" {
		m[1] = "https://"
	}
	host, err := hostOf(m[1] + m[2])
	return m[1] + host, err
}

func (m *Manager) gitOrigins() []string {
	var out []string
	for _, entry := range m.cfg.GitHosts {
		if origin, err := GitOrigin(entry); err == nil {
			out = append(out, origin)
		}
	}
	return out
}

// urlRequirement returns "[name @ ]URL[ ; marker]" for the parts of a urlEntry.
func (m *Manager) urlRequirement(field, name, location, marker string) (string, error) {
	check := m.checkArchiveURL
	if strings.HasPrefix(location, "git+") {
		check = m.checkGitURL
	}
	location, egg, err := check(field, location)
	if err != nil {
		return "", err
	}
	if name == "" {
		name = egg
	}
	if name == "" && marker == "" {
		return location, nil
	}
	if name == "" {
		return "", envmgr.Refuse(envmgr.Invalid, field, "write NAME @ URL ; MARKER", "a URL with a marker needs the package's name")
	}
	normal, err := Requirement(field, name+marker)
	if err != nil {
		return "", err
	}
	name, _, _ = strings.Cut(normal, " ")
	return name + " @ " + location + normal[len(name):], nil
}

// checkGitURL returns the URL without its egg parameter, and that parameter's value.
func (m *Manager) checkGitURL(field, text string) (location, egg string, err error) {
	invalid := envmgr.Refuse(envmgr.Invalid, field, "write git+https://HOST/PATH[@REF][#subdirectory=DIR], without credentials", "%.120q is not a supported git URL", envmgr.ShownURL(text))
	parts := gitURL.FindStringSubmatch(text)
	if parts == nil || strings.Contains(text, "..") {
		return "", "", invalid
	}
	if m.cfg.Offline {
		return "", "", envmgr.Refuse(envmgr.NotAllowed, field, "upload the project to the workspace and install its directory", "this runner is offline (environments.offline)")
	}
	if origin, err := GitOrigin(parts[1]); err != nil || !slices.Contains(m.gitOrigins(), origin) {
		return "", "", envmgr.Refuse(envmgr.NotAllowed, field, "ask the runner's admin to add it to environments.allow_git_hosts", "%.120s is not an allowed git host", parts[1])
	}
	fragment := ""
	for parameter := range strings.SplitSeq(parts[4], "&") {
		switch {
		case gitEgg.MatchString(parameter):
			egg = strings.TrimPrefix(parameter, "egg=")
		case gitDirectory.MatchString(parameter):
			fragment = "#" + parameter
		case parameter != "":
			return "", "", invalid
		}
	}
	return "git+" + strings.ToLower(parts[1]) + parts[2] + parts[3] + fragment, egg, nil
}

func (m *Manager) checkLockedGit(field string, p envmgr.Package) error {
	if _, _, err := m.checkGitURL(field, p.URL); err != nil {
		return err
	}
	if !gitCommit.MatchString(p.URL) {
		return envmgr.Refuse(envmgr.Invalid, field, "end the URL with @ and the full commit id", "%.80q is not locked to a commit", p.Name)
	}
	return nil
}

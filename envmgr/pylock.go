package envmgr

import (
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// pylockPackage is a package of pylock.toml (PEP 751).
type pylockPackage struct {
	Name      string         `toml:"name"`
	Version   string         `toml:"version,omitempty"`
	Directory map[string]any `toml:"directory,inline,omitempty"`
	VCS       *pylockSource  `toml:"vcs,inline,omitempty"`
	Archive   *pylockSource  `toml:"archive,inline,omitempty"`
	Sdist     *pylockSource  `toml:"sdist,inline,omitempty"`
	Wheels    []pylockSource `toml:"wheels,inline,omitempty"`
	Tool      map[string]any `toml:"tool,inline,omitempty"`
}

type pylockSource struct {
	Type         string            `toml:"type,omitempty"`
	URL          string            `toml:"url"`
	Commit       string            `toml:"commit-id,omitempty"`
	Subdirectory string            `toml:"subdirectory,omitempty"`
	Hashes       map[string]string `toml:"hashes,inline,omitempty"`
}

// inPylock reports whether the format's required fields are known for a package.
func (p Package) inPylock() bool {
	return p.Project != "" || strings.HasPrefix(p.URL, "git+") || p.URL != "" && p.SHA256 != ""
}

// pylock lists the installed files, so it is for the revision's platform and Python only.
func pylock(_ Environment, rev Revision) ([]byte, error) {
	version, _ := release(rev.Platform.Version)
	lock := struct {
		Version        string          `toml:"lock-version"`
		CreatedBy      string          `toml:"created-by"`
		RequiresPython string          `toml:"requires-python"`
		Environments   []string        `toml:"environments,omitempty"`
		Packages       []pylockPackage `toml:"packages"`
	}{Version: "1.0", CreatedBy: "skerry", RequiresPython: fmt.Sprintf("==%d.%d.*", version[0], version[1])}
	if arch := rev.Platform.Arch; arch != "" {
		lock.Environments = []string{fmt.Sprintf("sys_platform == 'linux' and platform_machine == '%s'", arch)}
	}
	for _, p := range rev.Packages {
		lock.Packages = append(lock.Packages, pylockPackageOf(p))
	}
	return toml.Marshal(lock)
}

func pylockPackageOf(p Package) pylockPackage {
	out := pylockPackage{Name: p.Name, Version: p.Version}
	if p.Options != "" {
		out.Tool = map[string]any{"skerry": map[string]string{"options": p.Options}}
	}
	location, fragment, _ := strings.Cut(p.URL, "#")
	parameters, _ := url.ParseQuery(fragment) // it returns those that are valid
	source := pylockSource{URL: location, Subdirectory: parameters.Get("subdirectory"), Hashes: map[string]string{"sha256": p.SHA256}}
	switch repository, isGit := strings.CutPrefix(location, "git+"); {
	case p.Project != "": // the format forbids a version for a source tree
		dir, editable := strings.CutPrefix(p.Project, "-e ")
		out.Version, out.Directory = "", map[string]any{"path": path.Clean(dir), "editable": editable}
	case isGit:
		source.URL, source.Commit, _ = strings.Cut(repository, "@")
		source.Type, source.Hashes = "git", nil
		out.Version, out.VCS = "", &source
	case p.fromURL():
		out.Archive = &source
	case strings.HasSuffix(location, ".whl"):
		out.Wheels = []pylockSource{source}
	default:
		out.Sdist = &source
	}
	return out
}

package depfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/decodelimit"
)

// json reads renv.lock, or recognizes a Skerry lock or a conda environment in JSON.
func (p *parser) json(text string) error {
	if over := decodelimit.Default.JSON([]byte(text)); over != nil {
		return p.overLimit(text, over)
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &keys); err != nil {
		at := p.Path
		if syntax := new(json.SyntaxError); errors.As(err, &syntax) {
			at = p.atOffset(text, int(syntax.Offset))
		}
		return refuse(at, "correct the JSON", "%v", err)
	}
	switch {
	case keys["format"] != nil:
		p.Manager, p.Language, p.Lock = "", "", []byte(text)
		return nil
	case keys["Packages"] != nil:
		return p.renv(text)
	case keys["_meta"] != nil:
		return refuse(p.Path, exportRemedies["Pipfile.lock"], "is a lock of Pipenv, which is not supported")
	case keys["dependencies"] != nil:
		return p.environment(text)
	}
	return refuse(p.Path, formats, "is not a known dependency file")
}

// BioconductorVariable selects the Bioconductor release in R and BiocManager. An
// environment keeps its release there.
const BioconductorVariable = "R_BIOC_VERSION"

var (
	renvRecord = lazyre.New(`"([\w.]+)"\s*:\s*\{`)
	rVersion   = lazyre.New(`^[0-9]{1,2}\.[0-9]{1,2}(\.[0-9]{1,2})?$`)
	// biocRelease matches a version, a git branch, and a repository's name or URL.
	biocRelease = lazyre.New(`(?:^|^RELEASE_|^Bioconductor |/packages/)([0-9]{1,2})[._]([0-9]{1,2})(?:$|\.|/bioc/?$)`)
	// repositorySources are renv's names for a package from a repository, in lower case.
	repositorySources = []string{"repository", "cran", "bioconductor", "rspm", "ppm", "p3m"}
)

type renvLock struct {
	R struct {
		Version      string
		Repositories json.RawMessage
	}
	Python, Bioconductor struct{ Version string }
	Packages             map[string]struct {
		Package, Version, Source, Repository string
		Branch                               string `json:"git_branch"`
	}
}

func (p *parser) renv(text string) error {
	const again = "write it again with renv::snapshot()"
	var lock renvLock
	if err := json.Unmarshal([]byte(text), &lock); err != nil {
		return refuse(p.Path, again, "is not a valid renv.lock")
	}
	p.Manager, p.Language = "cran", "r"
	records := p.firstPositions(text, renvRecord())
	if p.R = lock.R.Version; p.R != "" {
		if !rVersion().MatchString(p.R) {
			return refuse(cmp.Or(records["R"], p.Path), again, "%.20q is not a version of R", p.R)
		}
		p.warn(p.Path, "written for R %s; its patch level may differ, and the runner's repositories are used", p.R)
	}
	if lock.Python.Version != "" {
		p.warn(p.Path, "the Python section is not installed")
	}
	if p.Bioconductor = lock.releases(); len(p.Bioconductor) > 0 {
		p.Variables = map[string]string{BioconductorVariable: p.Bioconductor[0]}
	} else if v := lock.Bioconductor.Version; v != "" {
		return refuse(cmp.Or(records["Bioconductor"], p.Path), "give its number, such as 3.19", "%.20q is not a release of Bioconductor", v)
	}
	for _, name := range slices.Sorted(maps.Keys(lock.Packages)) {
		r, at := lock.Packages[name], cmp.Or(records[name], p.Path)
		if !slices.Contains(repositorySources, strings.ToLower(r.Source)) {
			return refuse(at, "use a version from CRAN or Bioconductor, or remove the entry", "%.80q has the unsupported source %.40q", name, r.Source)
		}
		p.NeedsBioconductor = p.NeedsBioconductor || strings.EqualFold(r.Source, "bioconductor") || strings.HasPrefix(strings.ToLower(r.Repository), "bioc")
		p.Pinned = append(p.Pinned, Pinned{Name: cmp.Or(r.Package, name), Version: r.Version, At: at})
	}
	return nil
}

// releases returns the project's Bioconductor release, and then the others that its
// packages are from. Many locks have no Bioconductor section.
func (l renvLock) releases() []string {
	const maxReleases = 8
	texts := []string{l.Bioconductor.Version, l.Packages["BiocVersion"].Version}
	var repositories []struct{ Name, URL string }
	_ = json.Unmarshal(l.R.Repositories, &repositories) // only a hint, and renv accepts other forms
	for _, r := range repositories {
		if r.Name == "BioCsoft" {
			texts = append(texts, r.URL)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.Packages)) {
		texts = append(texts, l.Packages[name].Branch, l.Packages[name].Repository)
	}
	var out []string
	for _, text := range texts {
		if m := biocRelease().FindStringSubmatch(text); m != nil && len(out) < maxReleases && !slices.Contains(out, m[1]+"."+m[2]) {
			out = append(out, m[1]+"."+m[2])
		}
	}
	return out
}

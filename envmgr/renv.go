package envmgr

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"skerry.internal/envmgr/internal/bioconductor"
	"skerry.internal/internal/format/depfile"
)

// withoutCondaR drops conda's R and the libraries that came with it. The version of R
// in renv.lock stands for them.
func withoutCondaR(packages []Package) []Package {
	return slices.DeleteFunc(slices.Clone(packages), func(p Package) bool {
		ofR := strings.HasPrefix(p.Name, "r-") || strings.HasPrefix(p.Name, "bioconductor-")
		return p.Manager == "conda" && (p.Name == "r-base" || !p.Requested && !ofR)
	})
}

type (
	renvRepository struct{ Name, URL string }
	renvRecord     struct {
		Package, Version, Source string
		Repository               string `json:",omitempty"`
		// Branch is where renv looks for the release of a package.
		Branch string `json:"git_branch,omitempty"`
	}
	renvLock struct {
		R struct {
			Version      string
			Repositories []renvRepository
		}
		Bioconductor struct{ Version string } `json:",omitzero"`
		Packages     map[string]renvRecord
	}
)

// renv writes the part of renv.lock that says what to install. The repositories come
// from the packages, because the last change may have used none.
func renv(_ Environment, rev Revision) ([]byte, error) {
	l, names := renvLock{Packages: map[string]renvRecord{}}, map[string]string{}
	l.R.Version, l.R.Repositories, l.Bioconductor.Version = rev.Platform.Version, []renvRepository{}, rev.Declared[depfile.BioconductorVariable]
	for _, p := range withoutCondaR(rev.Packages) {
		if release := bioconductor.ReleaseOf(p.Source); release != "" {
			l.Bioconductor.Version = cmp.Or(l.Bioconductor.Version, release)
			l.Packages[p.Name] = renvRecord{Package: p.Name, Version: p.Version, Source: "Bioconductor", Branch: "RELEASE_" + strings.ReplaceAll(release, ".", "_")}
			continue
		}
		url, _, _ := strings.Cut(p.Source, "/src/contrib")
		if url != "" && names[url] == "" {
			if names[url] = "CRAN"; len(names) > 1 {
				names[url] = fmt.Sprintf("CRAN%d", len(names))
			}
			l.R.Repositories = append(l.R.Repositories, renvRepository{names[url], url})
		}
		l.Packages[p.Name] = renvRecord{Package: p.Name, Version: p.Version, Source: "Repository", Repository: cmp.Or(names[url], "CRAN")}
	}
	b, err := json.MarshalIndent(l, "", "  ")
	return append(b, '\n'), err
}

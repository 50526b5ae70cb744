package envmgr

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"skerry.internal/envmgr/internal/bioconductor"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/internal/linux/hostprobe"
)

// hostR is a Manager whose environments use the host's R.
type hostR interface {
	RVersion(ctx context.Context) (string, error)
}

// minorVersion returns "4.4" for "4.4.1".
func minorVersion(version string) string {
	numbers, _ := release(version)
	return fmt.Sprintf("%d.%d", numbers[0], numbers[1])
}

// forR begins a change with what a request says about R and Bioconductor. lock and file
// may be nil. The manager "bioconductor" becomes cran, with those repositories.
func forR(manager *string, lock *Lock, file *fileSpecs) (c Change) {
	if *manager == "bioconductor" {
		*manager, c.Bioconductor = "cran", true
	}
	if file != nil {
		c.R, c.BioconductorReleases, lock = file.R, slices.Clone(file.Bioconductor), file.lock
		c.Bioconductor = c.Bioconductor || file.NeedsBioconductor
	}
	if lock == nil {
		return c
	}
	const maxReleases = 8
	for _, layer := range lock.Layers {
		for _, p := range layer.Packages {
			if r := bioconductor.ReleaseOf(p.Source); r != "" && len(c.BioconductorReleases) < maxReleases && !slices.Contains(c.BioconductorReleases, r) {
				c.Bioconductor, c.BioconductorReleases = true, append(c.BioconductorReleases, r)
			}
		}
	}
	return c
}

// chooseR lets conda make the environment of an renv.lock if the request asks for
// that, or if the host has no R of the lock's minor version.
func (s *Service) chooseR(ctx context.Context, req *CreateRequest, file *fileSpecs) error {
	if file.Manager != "cran" || file.Lock != nil || req.Base != "" || !slices.Contains([]string{"", "cran", "conda"}, req.Manager) {
		return nil
	}
	if req.Manager != "conda" {
		if fits, err := s.hostHasR(ctx, req.Manager, file); fits || err != nil {
			return err
		}
		for i, text := range req.Packages { // they are not conda's
			file.cran, file.lock = append(file.cran, depfile.Entry{Text: text, At: fmt.Sprintf("packages[%d]", i)}), nil
		}
		req.Manager, req.Packages = "conda", nil
	}
	file.aboveConda, file.lock = file.lock, nil
	return nil
}

// hostHasR reports whether the host's R suits a file. If not, it is an error unless
// conda may take its place.
func (s *Service) hostHasR(ctx context.Context, manager string, file *fileSpecs) (bool, error) {
	has, edit := "no R", ""
	m, err := s.manager(ctx, "manager", "cran", R)
	if host, ok := m.(hostR); ok && file.R != "" {
		version, err := host.RVersion(ctx)
		if err != nil || minorVersion(version) == minorVersion(file.R) {
			return true, err
		}
		has, edit = "R "+version, "; or set the version of R in the file to "+version
	} else if err == nil || hostprobe.Inconclusive(err) {
		return true, err
	}
	remedy := "leave out the manager, so that conda installs that R"
	switch _, err := s.manager(ctx, "manager", "conda", R); {
	case hostprobe.Inconclusive(err):
		return false, err
	case err != nil:
		remedy = "use a runner that has that R, or micromamba to install it"
	case manager == "":
		return false, nil
	}
	return false, Refuse(Incompatible, file.Path, remedy+edit, "needs R %s, but this runner has %s", file.R, has)
}

// requireCondaR adds R to a new conda environment that is made for CRAN packages.
// The conda change keeps Change.R only if it is free to choose that version.
func requireCondaR(conda Manager, rev *Revision) (err error) {
	c := &rev.Change
	if rev.Operation != OpCreate || slices.ContainsFunc(c.Packages, func(text string) bool { return newSpec("conda", text).Name == "r-base" }) {
		c.R = ""
		return nil
	}
	if c.R != "" {
		c.Packages, err = checkEntries(conda, c.Packages, []depfile.Entry{{Text: "r-base=" + minorVersion(c.R), At: "file"}})
	}
	return err
}

// activated returns a step's variables on top of a revision's activation variables.
func activated(own, activation map[string]string) map[string]string {
	v := allowedVariables(activation)
	maps.Copy(v, own)
	return v
}

// settleBioconductor forgets the release of the parent when conda installs another minor
// version of R, because each release is for one.
func (r *Revision) settleBioconductor(parent *Revision) {
	minor := func(packages []Package) string {
		if at := slices.IndexFunc(packages, Spec{Manager: "conda", Name: "r-base"}.providedBy); at >= 0 {
			return minorVersion(packages[at].Version)
		}
		return ""
	}
	if parent == nil || r.Change.Variables[depfile.BioconductorVariable] != "" {
		return
	}
	if was := minor(parent.Packages); was != "" && was != minor(r.Packages) {
		delete(r.Declared, depfile.BioconductorVariable)
	}
}

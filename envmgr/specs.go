package envmgr

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
)

var (
	// specName matches the name in a checked spec, and does not match a bare URL.
	specName       = regexp.MustCompile(`^([A-Za-z0-9_][A-Za-z0-9._-]*)(?:$|[\s\[(<>=!~;@])`)
	nameSeparators = regexp.MustCompile(`[-_.]+`)
)

// specLayer returns the Package.Manager of what a manager installs.
func specLayer(manager string) string {
	if manager == "uv" {
		return "pip"
	}
	return manager
}

func pipSpecName(name string) string {
	return strings.ToLower(nameSeparators.ReplaceAllString(name, "-"))
}

// newSpec converts a checked package argument. Name is empty for a bare URL.
func newSpec(layer, text string) Spec {
	text, _, _ = strings.Cut(text, " --")
	s := Spec{Manager: layer, Text: text}
	if at := strings.LastIndex(text, "::"); at >= 0 && layer == "conda" {
		text = text[at+2:]
	}
	if m := specName.FindStringSubmatch(text); m != nil {
		s.Name = m[1]
	}
	if layer == "pip" {
		s.Name = pipSpecName(s.Name)
	}
	return s
}

// anyVersion requests p by name only.
func anyVersion(p Package) Spec { return Spec{Manager: p.Manager, Name: p.Name, Text: p.Name} }

func (s Spec) samePackage(other Spec) bool { return s.Manager == other.Manager && s.Name == other.Name }

// providedBy reports whether p is the requested package. pip accepts conda's.
func (s Spec) providedBy(p Package) bool {
	return s.samePackage(anyVersion(p)) || s.Manager == "pip" && p.Manager == "conda" && s.Name == pipSpecName(p.Name)
}

func withoutSpecs(specs, removed []Spec) []Spec {
	return slices.DeleteFunc(slices.Clone(specs), func(s Spec) bool { return slices.ContainsFunc(removed, s.samePackage) })
}

// withSpecs replaces the earlier specs of each added package.
func withSpecs(specs []Spec, added ...Spec) []Spec {
	return append(withoutSpecs(specs, added), added...)
}

// specs returns the specs of a change whose names are known before it runs.
func (c Change) specs(layer string) []Spec {
	var out []Spec
	for _, text := range c.Packages {
		if s := newSpec(layer, text); s.Name != "" {
			out = append(out, s)
		}
	}
	for _, w := range c.Wheels {
		if name, _, _ := strings.Cut(w.Name, "-"); strings.HasSuffix(w.Name, ".whl") {
			out = append(out, newSpec("pip", strings.TrimSuffix(pipSpecName(name)+" ; "+w.Marker, " ; ")))
		}
	}
	if c.Pip != nil {
		out = append(out, c.Pip.specs("pip")...)
	}
	if c.CRAN != nil {
		out = append(out, c.CRAN.specs("cran")...)
	}
	if c.CRAN != nil && c.CRAN.Lock != nil {
		out = append(out, c.CRAN.Lock.specs()...)
	}
	return out
}

// specs returns the requested packages of a lock. A layer that marks none, as in
// other tools' lock files, requests all.
func (l Lock) specs() []Spec {
	var out []Spec
	for _, layer := range l.Layers {
		marked := slices.ContainsFunc(layer.Packages, func(p Package) bool { return p.Requested })
		for _, p := range layer.Packages {
			if p.Requested || !marked {
				out = append(out, newSpec(layer.Manager, p.Name))
			}
		}
	}
	return out
}

// specsAfter applies a revision's change to the specs of its parent.
func specsAfter(before []Spec, language Language, rev Revision) []Spec {
	c := rev.Change
	named := c.specs(specLayer(rev.Manager))
	switch {
	case c.Ship != nil && len(c.Ship.Specs) > 0:
		return slices.Clone(c.Ship.Specs)
	case c.Ship != nil:
		return presumedSpecs(c.Ship.Packages)
	case c.Lock != nil:
		before = c.Lock.specs()
	case rev.Operation == OpUninstall:
		return withoutSpecs(before, named)
	case rev.Operation == OpCreate && rev.Parent == "" && rev.Manager == "conda":
		before = []Spec{newSpec("conda", map[Language]string{Python: "python", R: "r-base"}[language])}
		if c.Python != "" {
			named = append(named, newSpec("conda", "python[version='"+c.Python+".*']"))
		}
	}
	return withSpecs(before, named...)
}

// presumedSpecs stands in for a history that is gone. conda tools do not reliably
// mark requested packages and remove the others, so all of theirs count.
func presumedSpecs(packages []Package) []Spec {
	var out []Spec
	for _, p := range packages {
		if p.Requested || p.Manager == "conda" {
			out = append(out, anyVersion(p))
		}
	}
	return out
}

// recordedSpecs returns the specs of a ready revision. For one stored without
// specs, it replays the retained history.
func (s *Service) recordedSpecs(ctx context.Context, language Language, rev Revision) ([]Spec, error) {
	if len(rev.Specs) > 0 || len(rev.Packages) == 0 {
		return rev.Specs, nil
	}
	before := presumedSpecs(rev.Packages)
	if rev.Operation == OpRebuild || rev.Operation == OpShip {
		return before, nil
	}
	var refused *Error
	switch parent, err := s.records.Revision(ctx, rev.Parent); {
	case err == nil:
		if before, err = s.recordedSpecs(ctx, language, parent); err != nil {
			return nil, err
		}
		before = unpinChanged(before, parent, rev)
	case !errors.As(err, &refused) || refused.Reason != NotFound:
		return nil, err
	case rev.Operation == OpCreate && len(rev.Steps) == 0: // a fork, possibly of a base's copy
		return before, nil
	}
	return installedSpecs(specsAfter(before, language, rev), rev.Packages), nil
}

// unpinChanged drops the version ranges of packages that changed in rev, because a
// change without specs was free to violate them.
func unpinChanged(specs []Spec, parent, rev Revision) []Spec {
	specs = slices.Clone(specs)
	for i, s := range specs {
		was, is := slices.IndexFunc(parent.Packages, s.providedBy), slices.IndexFunc(rev.Packages, s.providedBy)
		if was >= 0 && is >= 0 && (parent.Packages[was].Version != rev.Packages[is].Version || parent.Packages[was].Build != rev.Packages[is].Build) {
			specs[i].Text = s.Name
		}
	}
	return specs
}

// installedSpecs drops specs without a package, such as those that a marker excludes.
func installedSpecs(specs []Spec, packages []Package) []Spec {
	have := map[[2]string]bool{}
	for _, p := range packages {
		have[[2]string{p.Manager, p.Name}] = true
		if p.Manager == "conda" {
			have[[2]string{"pip", pipSpecName(p.Name)}] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(specs), func(s Spec) bool { return !have[[2]string{s.Manager, s.Name}] })
}

// setSpecs computes the specs of a revision before it is planned.
func (s *Service) setSpecs(ctx context.Context, env Environment, rev, parent *Revision) (err error) {
	var before []Spec
	if parent != nil {
		before, err = s.recordedSpecs(ctx, env.Language, *parent)
	}
	rev.Specs = specsAfter(before, env.Language, *rev)
	return err
}

// settleSpecs adds the projects and URLs whose names only the installer knows, and
// derives Package.Requested from the specs.
func (r *Revision) settleSpecs(fetched []Package) {
	named := r.Change.specs(specLayer(r.Manager))
	for _, p := range fetched {
		s := anyVersion(p)
		if p.Manager != "pip" || !p.Requested || r.Change.Ship != nil || slices.ContainsFunc(named, s.samePackage) {
			continue
		}
		if p.Source == "workspace" || r.Change.Lock == nil && (p.fromURL() || !slices.ContainsFunc(r.Specs, s.samePackage)) {
			r.Specs = withSpecs(r.Specs, s)
		}
	}
	r.Specs = installedSpecs(r.Specs, r.Packages)
	for i, p := range r.Packages {
		r.Packages[i].Requested = slices.ContainsFunc(r.Specs, anyVersion(p).samePackage)
	}
}

// saneSpecs reports whether specs from another runner each name one package on one line.
func saneSpecs(specs []Spec) bool {
	return len(specs) <= maxInstalled && !slices.ContainsFunc(specs, func(s Spec) bool {
		return CheckText("specs", s.Text, MaxSpec+MaxURL) != nil || s.Name == "" || newSpec(s.Manager, s.Text) != s
	})
}

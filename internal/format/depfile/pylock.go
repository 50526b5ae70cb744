package depfile

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// lockedPackage is a package of pylock.toml (PEP 751).
type lockedPackage struct {
	Name, Version, Marker, Index string
	Wheels                       []lockedFile
	Sdist, Archive               *lockedFile
	Directory                    *struct {
		Path, Subdirectory string
		Editable           bool
	}
	Tool struct{ Skerry struct{ Options string } }
	VCS  *struct {
		Type, URL, Subdirectory string
		Commit                  string `toml:"commit-id"`
	}
}

type lockedFile struct {
	Name, URL, Path, Subdirectory string
	Hashes                        map[string]string
}

// hash returns one as ALGORITHM:HEX, or "". It prefers those that pip accepts.
func (f lockedFile) hash() string {
	for _, algorithm := range append([]string{"sha256", "sha384", "sha512"}, keys(f.Hashes)...) {
		if sum := f.Hashes[algorithm]; sum != "" {
			return algorithm + ":" + sum
		}
	}
	return ""
}

var (
	packageTable = lazyre.New(`(?m)^[ \t]*\[\[ *(packages) *\]\]`)
	groupMarker  = lazyre.New(`["']([\w.-]+)["'] +(not +)?in +(extras|dependency_groups)\b`)
)

func (p *parser) pylock(text string, entry func(string) Entry) error {
	var lock struct {
		Version              string   `toml:"lock-version"`
		RequiresPython       string   `toml:"requires-python"`
		DefaultGroups        []string `toml:"default-groups"`
		Groups               []string `toml:"dependency-groups"`
		Extras, Environments []string
		Packages             []lockedPackage
	}
	if err := p.decodeTOML(text, &lock); err != nil {
		return err
	}
	if !strings.HasPrefix(lock.Version, "1.") {
		return refuse(entry(lock.Version).At, "write it as version 1.0", "lock-version %.20q is not supported", lock.Version)
	}
	p.RequiresPython = entry(lock.RequiresPython)
	if len(lock.Environments) > 0 {
		if err := p.locked.requireSupport(entry(lock.Environments[0]).At, lock.Environments); err != nil {
			return err
		}
	}
	chosen, err := p.choice.pylockChoice(lock.Extras, lock.Groups, lock.DefaultGroups)
	if err != nil {
		return err
	}
	tables := p.find(text, packageTable())
	for i, pkg := range lock.Packages {
		at := entry(pkg.Name).At
		if len(tables) == len(lock.Packages) {
			at = tables[i].At
		}
		if err := p.lockedPackage(pkg, markerSuffix(pkg.Marker, chosen), at); err != nil {
			return err
		}
	}
	return nil
}

// pylockChoice returns the chosen names, each after the variable that has it and a space.
func (c *chooser) pylockChoice(haveExtras, haveGroups, defaults []string) (map[string]bool, error) {
	extras, err := c.chosenOf(optExtra, haveExtras)
	if err != nil {
		return nil, err
	}
	groups, err := c.chosenOf(optGroup, slices.Concat(haveGroups, defaults))
	if c.flag(optNoLocal); !c.flag(optNoDefaultGroups) {
		groups = append(groups, defaults...)
	}
	chosen := map[string]bool{}
	for variable, names := range map[string][]string{"extras": extras, "dependency_groups": groups} {
		for _, name := range names {
			chosen[variable+" "+normalKey(name)] = true
		}
	}
	return chosen, err
}

// markerSuffix returns the marker part of a requirement. pip has no variables for
// extras and groups, so tests of them become comparisons with the same result.
func markerSuffix(marker string, chosen map[string]bool) string {
	if marker == "" {
		return ""
	}
	return " ; " + groupMarker().ReplaceAllStringFunc(marker, func(test string) string {
		m := groupMarker.FindStringSubmatch(test)
		if chosen[m[3]+" "+normalKey(m[1])] == (m[2] == "") {
			return always
		}
		return never
	})
}

func (p *parser) lockedPackage(pkg lockedPackage, marker, at string) error {
	options := notedOptions(OptionsNote + pkg.Tool.Skerry.Options)
	switch a := pkg.Archive; {
	case pkg.Directory != nil:
		return p.locked.lockedLocal(path.Join(pkg.Directory.Path, pkg.Directory.Subdirectory), marker, options, pkg.Directory.Editable, at)
	case pkg.VCS != nil:
		line := pkg.Name + " @ " + pkg.VCS.Type + "+" + pkg.VCS.URL + "@" + pkg.VCS.Commit + prefixed("#subdirectory=", pkg.VCS.Subdirectory)
		p.Pip = append(p.Pip, Entry{line + marker + options, at})
		return nil
	case a != nil && isLocal(a.URL):
		return p.locked.lockedLocal(cmp.Or(a.Path, a.URL), marker, options+p.locked.lockedHash(a.hash(), at), false, at)
	case a != nil:
		p.Pip = append(p.Pip, Entry{pkg.Name + " @ " + a.URL + prefixed("#subdirectory=", a.Subdirectory) + marker + options + p.locked.lockedHash(a.hash(), at), at})
		return nil
	case pkg.Sdist != nil:
		pkg.Wheels = append(pkg.Wheels, *pkg.Sdist)
	}
	r := release{name: pkg.Name, version: pkg.Version, index: pkg.Index}
	for _, f := range pkg.Wheels {
		r.files = append(r.files, releaseFile{cmp.Or(f.Name, f.Path), f.URL, f.hash()})
		if f.URL == "" && f.Path != "" && !path.IsAbs(f.Path) {
			p.locked.addLinks(path.Dir(f.Path), at)
		}
		if m := releaseName.FindStringSubmatch(path.Base(r.files[len(r.files)-1].fileName())); m != nil {
			r.version = cmp.Or(r.version, m[2]+m[4])
		}
	}
	if len(r.files) == 0 {
		return refuse(at, "write the lock again with pip lock or uv export", "%.80q has no files", pkg.Name)
	}
	return p.locked.addRelease(r, marker, options, at)
}

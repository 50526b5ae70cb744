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
	Name, Version, Marker string
	Wheels                []lockedFile
	Sdist, Archive        *lockedFile
	Directory             *struct {
		Path, Subdirectory string
		Editable           bool
	}
	VCS *struct {
		Type, URL, Subdirectory string
		Commit                  string `toml:"commit-id"`
	}
}

type lockedFile struct {
	URL, Path, Subdirectory string
	Hashes                  map[string]string
}

var (
	packageTable = lazyre.New(`(?m)^[ \t]*\[\[ *(packages) *\]\]`)
	groupMarker  = lazyre.New(`["']([\w.-]+)["'] +(not +)?in +(extras|dependency_groups)\b`)
)

func (p *parser) pylock(text string, entry func(string) Entry) error {
	var lock struct {
		Version        string   `toml:"lock-version"`
		RequiresPython string   `toml:"requires-python"`
		DefaultGroups  []string `toml:"default-groups"`
		Environments   []string
		Packages       []lockedPackage
	}
	if err := p.decodeTOML(text, &lock); err != nil {
		return err
	}
	if !strings.HasPrefix(lock.Version, "1.") {
		return refuse(entry(lock.Version).At, "write it as version 1.0", "lock-version %.20q is not supported", lock.Version)
	}
	if len(lock.Environments) > 0 {
		p.warn(entry(lock.Environments[0]).At, "the runner is not checked against the lock's environments")
	}
	p.RequiresPython = entry(lock.RequiresPython)
	slices.Sort(lock.DefaultGroups)
	tables := p.find(text, packageTable())
	for i, pkg := range lock.Packages {
		at := entry(pkg.Name).At
		if len(tables) == len(lock.Packages) {
			at = tables[i].At
		}
		if err := p.lockedPackage(pkg, markerSuffix(pkg.Marker, lock.DefaultGroups), at); err != nil {
			return err
		}
	}
	return nil
}

// markerSuffix returns the marker part of a requirement. pip has no variables for
// extras and groups, so tests of them become comparisons with the same result. groups is sorted.
func markerSuffix(marker string, groups []string) string {
	if marker == "" {
		return ""
	}
	return " ; " + groupMarker().ReplaceAllStringFunc(marker, func(test string) string {
		m := groupMarker.FindStringSubmatch(test)
		_, isDefault := slices.BinarySearch(groups, m[1])
		if selected := m[3] != "extras" && isDefault; selected == (m[2] == "") {
			return "os_name == 'posix'"
		}
		return "os_name != 'posix'"
	})
}

func (p *parser) lockedPackage(pkg lockedPackage, marker, at string) error {
	switch {
	case pkg.Directory != nil:
		return p.local(Entry{path.Join(pkg.Directory.Path, pkg.Directory.Subdirectory) + marker, at}, pkg.Directory.Editable, "")
	case pkg.VCS != nil:
		line := pkg.Name + " @ " + pkg.VCS.Type + "+" + pkg.VCS.URL + "@" + pkg.VCS.Commit
		if pkg.VCS.Subdirectory != "" {
			line += "#subdirectory=" + pkg.VCS.Subdirectory
		}
		p.Pip = append(p.Pip, Entry{line + marker, at})
		return nil
	case pkg.Archive != nil:
		a := pkg.Archive
		line := pkg.Name + " @ " + cmp.Or(a.URL, "file:"+a.Path) + prefixed("#subdirectory=", a.Subdirectory) + marker
		return p.requirement(include{name: p.Path}, Entry{line + prefixed(" --hash=sha256:", a.Hashes["sha256"]), at})
	case pkg.Sdist != nil:
		pkg.Wheels = append(pkg.Wheels, *pkg.Sdist)
	}
	var hashes strings.Builder
	for _, file := range pkg.Wheels {
		if sum := file.Hashes["sha256"]; sum != "" {
			hashes.WriteString(" --hash=sha256:" + sum)
		}
	}
	if hashes.Len() == 0 || pkg.Version == "" {
		return refuse(at, "write the lock again with pip lock or uv export", "%.80q has no version or no SHA-256", pkg.Name)
	}
	p.Pip = append(p.Pip, Entry{pkg.Name + "==" + pkg.Version + marker + hashes.String(), at})
	return nil
}

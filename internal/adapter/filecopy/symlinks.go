package filecopy

import (
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const (
	// maxLinkSteps is the number of symlinks that Linux follows in one path.
	maxLinkSteps = 40
	// maxNames limits the names of one file. A symlink to a directory above it gives each file endless ones.
	maxNames = 16
)

// symlinks are those that the destination has in the project after the copy. All paths are relative to the project.
type symlinks struct {
	// top is the project's absolute path at the destination.
	top string
	// texts has each symlink's content.
	texts map[string]string
	// leadingTo has the symlinks by the real paths at which they end, and namesIn has their names by their directories.
	leadingTo, namesIn map[string][]string
	// leadingInto has them by each directory above their ends.
	leadingInto map[string][]string
}

// findSymlinks takes the absolute path of the synced directory at the destination.
func (pr *project) findSymlinks(dir string) symlinks {
	p, texts := pr.planner, map[string]string{}
	for base, top := range map[string]*node{".": pr.above.top, pr.synced: p.dest.top} {
		top.walkDirs(".", func(dir string) {
			for name, n := range top.at(dir).children {
				if n.mode.Type() == fs.ModeSymlink {
					texts[path.Join(base, dir, name)] = n.target
				}
			}
		})
	}
	for _, s := range slices.Concat(p.deletions, p.copies) {
		delete(texts, path.Join(pr.synced, s.path))
	}
	for _, s := range p.copies {
		if s.from.mode.Type() == fs.ModeSymlink {
			texts[path.Join(pr.synced, s.path)] = s.from.target
		}
	}
	return newSymlinks(strings.TrimSuffix(filepath.ToSlash(dir), "/"+pr.synced), texts)
}

func newSymlinks(top string, texts map[string]string) symlinks {
	l := symlinks{top: path.Join("/", top), texts: texts, leadingTo: map[string][]string{}, namesIn: map[string][]string{}, leadingInto: map[string][]string{}}
	for _, link := range slices.Sorted(maps.Keys(texts)) {
		l.namesIn[path.Dir(link)] = append(l.namesIn[path.Dir(link)], path.Base(link))
		end := l.follow(link)
		if at, inside := relative(l.top, end); inside {
			l.leadingTo[at] = append(l.leadingTo[at], link)
			for dir := path.Dir(at); dir != "."; dir = path.Dir(dir) {
				l.leadingInto[dir] = append(l.leadingInto[dir], link)
			}
		} else if back, isAbove := relative(end, l.top); isAbove {
			l.leadingTo["."] = append(l.leadingTo["."], path.Join(link, back))
		}
	}
	return l
}

// resolve returns the real path of a name. It returns the name and false if that leads out of the project, or into a loop.
func (l symlinks) resolve(name string) (string, bool) {
	if len(l.texts) == 0 {
		return name, fs.ValidPath(name)
	}
	if end, inside := relative(l.top, l.follow(name)); inside {
		return end, true
	}
	return name, false
}

// follow returns the absolute path at which a name ends, or "" for a loop.
func (l symlinks) follow(name string) string {
	at, rest := l.top, strings.Split(name, "/")
	if path.IsAbs(name) {
		at = "/"
	}
	for steps := 0; len(rest) > 0; {
		next := path.Join(at, rest[0])
		rest = rest[1:]
		inProject, inside := relative(l.top, next)
		text, isLink := l.texts[inProject]
		if !inside || !isLink {
			at = next
			continue
		}
		steps++
		if steps > maxLinkSteps {
			return ""
		}
		if path.IsAbs(text) {
			at = "/"
		}
		rest = append(strings.Split(text, "/"), rest...)
	}
	return at
}

// names returns a real path, and then the others that lead to it, those with the fewest symlinks first.
func (l symlinks) names(file string) []string {
	names := []string{file}
	for i := 0; i < len(names) && len(l.leadingTo) > 0; i++ {
		for dir, below := names[i], ""; ; dir, below = path.Dir(dir), path.Join(path.Base(dir), below) {
			for _, link := range l.leadingTo[dir] {
				if len(names) == maxNames {
					return names
				}
				if name := path.Join(link, below); !slices.Contains(names, name) {
					names = append(names, name)
				}
			}
			if dir == path.Dir(dir) {
				break
			}
		}
	}
	return names
}

// location returns the real path of the entry that a name ends with, which may be a symlink.
func (l symlinks) location(name string) string {
	dir, _ := l.resolve(path.Dir(name))
	return path.Join(dir, path.Base(name))
}

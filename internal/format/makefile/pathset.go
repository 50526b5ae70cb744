package makefile

import (
	"path"
	"strings"
)

// maxPatterns limits the time of a match.
const maxPatterns = 500

// maxPathBytes limits the memory of a pathSet, and the time to fill it.
const maxPathBytes = 4 << 20

// entryCost is the number of bytes that each path counts for in addition.
const entryCost = 32

// anyText stands for any text in a pattern, including slashes.
const anyText = "*"

// absolute is the pattern for any absolute path, which may be inside or outside the tree.
const absolute = "/" + anyText

// pathSet is a set of clean, slash-separated paths.
type pathSet struct {
	names map[string]bool
	// patterns maps each pattern to the parts between its wildcards.
	patterns map[string][]string
	// dirs has the directories that come before the first wildcard of a name or pattern.
	dirs map[string]bool
	// bytes counts the paths that were added, including repeated ones.
	bytes int
}

func matchesAll(pattern string) bool {
	return pattern == absolute || strings.Trim(pattern, anyText) == ""
}

func newPathSet() pathSet {
	return pathSet{names: map[string]bool{}, patterns: map[string][]string{}, dirs: map[string]bool{}}
}

// addAll adds each pattern for each directory in which make may run. It returns false if the set may now lack a path.
func (s *pathSet) addAll(workDirs, patterns []string) (complete bool) {
	complete = true
	above := dirAndAbove(workDirs[0])
	addTo := func(bases []string, pattern string) {
		for _, base := range bases {
			if matchesAll(pattern) || !s.add(base, pattern) {
				complete = false
				return
			}
		}
	}
	for _, pattern := range patterns {
		addTo(workDirs, pattern)
		// An unknown directory, as in $(shell pwd)/out, can also be the Makefile's own or one above it.
		if first, rest, ok := strings.Cut(pattern, "/"); ok && first != "" && matchesAll(first) {
			addTo(above, strings.TrimLeft(rest, "/"))
		}
	}
	return complete
}

// add takes a name or a pattern that is relative to base. It returns false if that does not fit.
func (s *pathSet) add(base, pattern string) bool {
	s.bytes += len(base) + len(pattern) + entryCost
	if s.bytes > maxPathBytes {
		return false
	}
	pattern = path.Join(base, pattern)
	for strings.Contains(pattern, anyText+anyText) {
		pattern = strings.ReplaceAll(pattern, anyText+anyText, anyText)
	}
	parts := strings.Split(pattern, anyText)
	for dir := path.Dir(parts[0]); !s.dirs[dir] && s.bytes <= maxPathBytes; dir = path.Dir(dir) {
		s.bytes += len(dir) + entryCost
		s.dirs[dir] = true
	}
	switch {
	case len(parts) == 1:
		s.names[pattern] = true
	case s.patterns[pattern] != nil:
	case len(s.patterns) == maxPatterns:
		return false
	default:
		s.patterns[pattern] = parts
	}
	return true
}

func (s *pathSet) has(file string) bool {
	for _, parts := range s.patterns {
		if matches(parts, file) {
			return true
		}
	}
	return s.names[file]
}

// mayHaveBelow reports whether the set may have a path below a directory.
func (s *pathSet) mayHaveBelow(dir string) bool {
	for _, parts := range s.patterns {
		if strings.HasPrefix(dir, parts[0]) {
			return true
		}
	}
	return s.dirs[dir]
}

func matches(parts []string, name string) bool {
	name, ok := strings.CutPrefix(name, parts[0])
	for _, part := range parts[1 : len(parts)-1] {
		if !ok {
			return false
		}
		_, name, ok = strings.Cut(name, part)
	}
	return ok && strings.HasSuffix(name, parts[len(parts)-1])
}

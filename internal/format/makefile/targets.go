// Package makefile finds the files that a project's build files may build. It runs nothing.
//
// In doubt, a file counts as a target. A part of a name that only make could compute matches any
// text. A build file that this package cannot read, such as a Snakefile, may build every file below
// its directory. Of make's built-in rules, only those for object files count. Variables that the
// Makefile sets are taken to have those values.
package makefile

import (
	"path"
	"slices"
	"strings"
)

// maxText limits the bytes of all Makefiles of one Targets. Further ones count as unread.
const maxText = 1 << 20

// maxPatterns limits the time of a match.
const maxPatterns = 500

// anyText stands for any text in a pattern, including slashes.
const anyText = "*"

// BuildFiles are the names of the files of programs that build by comparing times.
var BuildFiles = []string{"Makefile", "makefile", "GNUmakefile", "Snakefile", "build.ninja"}

// Targets is a set of clean, slash-separated paths. The zero value is empty.
type Targets struct {
	names map[string]bool
	// patterns have the parts between their wildcards.
	patterns [][]string
	// vague is set if a pattern matches a whole directory.
	vague bool
	// text counts the bytes that were read.
	text int
}

func (t *Targets) add(file, text string) {
	isMakefile := strings.HasSuffix(strings.ToLower(file), "makefile")
	if !isMakefile || t.text+len(text) > maxText {
		t.text = min(maxText, t.text+len(text))
		t.AddUnread(file)
		return
	}
	t.text += len(text)
	for _, target := range parse(text) {
		t.addTarget(path.Dir(file), target)
	}
	t.addTarget(path.Dir(file), "*.o") // make has built-in rules for these
}

// AddUnread adds a build file whose text is not available.
func (t *Targets) AddUnread(file string) { t.addTarget(path.Dir(file), anyText) }

func (t *Targets) addTarget(dir, target string) {
	t.vague = t.vague || strings.Trim(target, anyText) == ""
	target = path.Join(dir, target)
	for strings.Contains(target, anyText+anyText) {
		target = strings.ReplaceAll(target, anyText+anyText, anyText)
	}
	parts := strings.Split(target, anyText)
	switch {
	case len(parts) == 1:
		if t.names == nil {
			t.names = map[string]bool{}
		}
		t.names[target] = true
	case len(t.patterns) == maxPatterns:
		t.patterns[0] = []string{"", ""}
		t.vague = true
	case !slices.ContainsFunc(t.patterns, func(known []string) bool { return slices.Equal(known, parts) }):
		t.patterns = append(t.patterns, parts)
	}
}

// Vague reports whether a build file may build every file below its directory.
func (t *Targets) Vague() bool { return t.vague }

// Match reports whether a build may write the file at a path.
func (t *Targets) Match(file string) bool {
	return t.names[file] || slices.ContainsFunc(t.patterns, func(parts []string) bool { return matches(parts, file) })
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

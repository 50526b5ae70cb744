// Package gitignore applies the rules of .gitignore files as git does.
package gitignore

import (
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/filetools/pathglob"
)

// Rules are the lines that apply in one directory, outermost first. They say nothing about
// the contents of an ignored directory, which git never includes again.
type Rules []rule

type rule struct {
	pattern       string
	literal       string         // text that every match contains
	glob          *pathglob.Glob // nil if the pattern applies to names at any depth
	base          int            // length of the file's directory, with its slash
	keep, dirOnly bool
}

// With adds the text of the .gitignore file in dir, which is empty or ends with a slash.
func (rules Rules) With(dir, text string) Rules {
	rules = slices.Clip(rules)
	for line := range strings.Lines(strings.TrimPrefix(text, "\uFEFF")) {
		if r, ok := parse(line); ok {
			r.base = len(bytewise(dir))
			rules = append(rules, r)
		}
	}
	return rules
}

// parse fails for comments, and for patterns that match nothing.
func parse(line string) (r rule, ok bool) {
	line = trimSpaces(strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"))
	if line == "" || line[0] == '#' {
		return r, false
	}
	line, r.keep = strings.CutPrefix(bytewise(line), "!")
	line, r.dirOnly = strings.CutSuffix(line, "/")
	names := strings.Split(strings.TrimPrefix(line, "/"), "/")
	for i, name := range names {
		if i < len(names)-1 && endsInEscape(name) {
			name = name[:len(name)-1] // an escaped slash is a slash
		}
		if name == "" || name == "." {
			return r, false
		}
		if len(name) > 2 && strings.Trim(name, "*") == "" {
			name = "**"
		}
		names[i] = name
	}
	pattern, g := strings.Join(names, "/"), &pathglob.Glob{}
	if g.Add("", pattern) != nil {
		return r, false
	}
	if strings.Contains(line, "/") {
		r.glob = g
	}
	r.pattern, r.literal = pathglob.NamePattern(pattern), strings.TrimLeft(pattern, "*/")
	r.literal = r.literal[:strings.IndexAny(r.literal+"*", `*?[\`)]
	return r, true
}

// trimSpaces removes the trailing spaces that are not escaped.
func trimSpaces(line string) string {
	trimmed := strings.TrimRight(line, " ")
	if trimmed != line && endsInEscape(trimmed) {
		return trimmed + " "
	}
	return trimmed
}

func endsInEscape(s string) bool { return (len(s)-len(strings.TrimRight(s, `\`)))%2 == 1 }

// bytewise makes a character of each byte, because git's ? and classes match bytes.
func bytewise(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf }) {
		return s
	}
	runes := make([]rune, len(s))
	for i := range len(s) {
		runes[i] = rune(s[i])
	}
	return string(runes)
}

// Ignores reports whether the last rule that matches p excludes it. p is in the rules' directory.
func (rules Rules) Ignores(p string, isDir bool) bool {
	return rules.IgnoresWithin(p, isDir, new(int), math.MaxInt)
}

// IgnoresWithin is Ignores for untrusted rules. It adds its cost to work, and ignores nothing
// once that has reached limit.
func (rules Rules) IgnoresWithin(p string, isDir bool, work *int, limit int) bool {
	if len(rules) == 0 {
		return false
	}
	p = bytewise(p)
	name := p[strings.LastIndexByte(p, '/')+1:]
	for i := len(rules) - 1; i >= 0 && *work < limit; i-- {
		if r := &rules[i]; (isDir || !r.dirOnly) && r.matches(p, name, work) {
			return !r.keep
		}
	}
	return false
}

func (r *rule) matches(p, name string, work *int) bool {
	if r.glob != nil {
		name = p[r.base:]
	}
	if *work++; !strings.Contains(name, r.literal) {
		return false
	}
	*work += len(r.pattern) * len(name)
	if r.glob != nil {
		return r.glob.Match(name)
	}
	return pathglob.MatchName(r.pattern, name)
}

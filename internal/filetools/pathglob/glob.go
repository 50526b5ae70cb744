// Package pathglob matches paths against the glob patterns of the file tools.
package pathglob

import (
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
)

// Glob is a pattern in the syntax of bash and ripgrep. A pattern without a slash
// matches the last component at any depth. Braces and "**" are matched without
// backtracking, which would take exponential time.
type Glob struct {
	parts   []string // the components of each alternative, followed by ""
	first   Reach
	negated bool
	rooted  bool // relative to the workspace, not to the searched directory
}

const (
	maxGlobParts = 64
	maxBytes     = 4096
)

// Parse checks a pattern.
func Parse(field, pattern string) (*Glob, error) {
	if len(pattern) > maxBytes {
		return nil, problem.Limit(field, "4096 bytes", "use a shorter pattern")
	}
	if extendedGlob.MatchString(pattern) {
		return nil, problem.Invalid(field, "use {a,b} or a leading !, or escape the parenthesis", "extended patterns such as @(a|b) are not supported")
	}
	g := &Glob{}
	pattern, g.negated = strings.CutPrefix(pattern, "!")
	if err := wspath.CheckLiteral(field, pattern); err != nil {
		return nil, err
	}
	anchored := strings.Contains(strings.TrimSuffix(pattern, "/"), "/")
	pattern, g.rooted = wspath.CutRoot(pattern)
	alternatives, ok := expandBraces(pattern)
	if !ok {
		return nil, problem.Limit(field, "1024 alternatives or 32 KiB after brace expansion", "use fewer braces")
	}
	for _, p := range alternatives {
		if strings.HasPrefix(p, "/") {
			return nil, wspath.Outside(field, "pattern is absolute and not below /workspace")
		}
		if !anchored {
			p = "**/" + p
		}
		if err := g.Add(field, p); err != nil {
			return nil, err
		}
	}
	return g, nil
}

// Add appends an alternative, in which braces are literal.
func (g *Glob) Add(field, pattern string) error {
	if strings.Count(pattern, "/") >= maxGlobParts {
		return problem.Limit(field, "64 components", "use a shorter pattern")
	}
	if strings.HasSuffix(pattern, "/") || strings.HasSuffix("/"+pattern, "/**") {
		pattern += "/**/*"
	}
	begin := len(g.parts)
	for name := range strings.SplitSeq(pattern, "/") {
		part := NamePattern(name)
		if part == ".." || !doublestar.ValidatePattern(part) {
			return problem.Invalid(field, "use *, ?, [a-z], {a,b} and **", "%.80q is not a pattern", name)
		}
		if part != "" && part != "." {
			g.parts = append(g.parts, part)
		}
	}
	g.parts = append(g.parts, "")
	g.first = g.include(g.first, begin)
	return nil
}

// Match reports whether a workspace-relative path matches. The time is bounded
// by the product of the numbers of components.
func (g *Glob) Match(p string) bool { return g.Done(g.after(p)) }

// Reach has the indexes of the parts that can match the next name, ascending.
type Reach []int

func (g *Glob) after(p string) Reach {
	at := g.first
	for name := range strings.SplitSeq(p, "/") {
		at = g.Step(at, name)
	}
	return at
}

// Start returns the state for a search of dir.
func (g *Glob) Start(dir string) Reach {
	if g.rooted && dir != "" && dir != "." {
		return g.after(dir)
	}
	return g.first
}

// Step takes one more name.
func (g *Glob) Step(at Reach, name string) (next Reach) {
	if g.negated && g.complete(at) { // inside an excluded directory
		return at
	}
	for _, i := range at {
		if part := g.parts[i]; part == "**" {
			next = g.include(next, i)
		} else if part != "" && MatchName(part, name) {
			next = g.include(next, i+1)
		}
	}
	return next
}

// include adds part i, and those that follow if "**" matches nothing.
func (g *Glob) include(at Reach, i int) Reach {
	if len(at) > 0 && at[len(at)-1] >= i {
		return at
	}
	for ; g.parts[i] == "**"; i++ {
		at = append(at, i)
	}
	return append(at, i)
}

func (g *Glob) complete(at Reach) bool {
	return slices.ContainsFunc(at, func(i int) bool { return g.parts[i] == "" })
}

// Done reports whether the names so far match.
func (g *Glob) Done(at Reach) bool { return g.complete(at) != g.negated }

// Open reports whether more names could still make a match.
func (g *Glob) Open(at Reach) bool {
	if g.negated {
		return !g.complete(at)
	}
	return slices.ContainsFunc(at, func(i int) bool { return g.parts[i] != "" })
}

// MatchName matches one name against a result of NamePattern.
func MatchName(pattern, name string) bool { return doublestar.MatchUnvalidated(pattern, name) }

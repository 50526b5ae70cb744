package workspace

import (
	"skerry.internal/internal/filetools/linesearch"
	"skerry.internal/internal/filetools/pathglob"
)

// Glob is a pattern in the syntax of bash and ripgrep. A pattern without a slash
// matches the last component at any depth.
type Glob struct{ pattern *pathglob.Glob }

// ParseGlob checks a pattern.
func ParseGlob(field, pattern string) (*Glob, error) {
	g, err := pathglob.Parse(field, pattern)
	if err != nil {
		return nil, err
	}
	return &Glob{g}, nil
}

// Match reports whether a workspace-relative path matches.
func (g *Glob) Match(p string) bool { return g.pattern != nil && g.pattern.Match(p) }

// Pattern finds lines. It is safe for concurrent use.
type Pattern = linesearch.Pattern

// ParsePattern checks a pattern of GrepFiles: text, or an expression of RE2's syntax.
func ParsePattern(text string, isRegex, caseSensitive bool) (*Pattern, error) {
	return linesearch.ParsePattern(text, isRegex, caseSensitive)
}

package depfile

import (
	"runtime"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

var (
	selectorComment = lazyre.New(`^[^#]*[^#\s][^#]*#\s*\[([\w ()]{1,200})\]\s*$`)
	selectorToken   = lazyre.New(`\w+|[()]`)
	// selectorVariables are conda-build's, as they are on this host.
	selectorVariables = map[string]bool{
		"linux": true, "unix": true, "linux64": runtime.GOARCH == "amd64", "x86": runtime.GOARCH == "amd64", "x86_64": runtime.GOARCH == "amd64",
		"aarch64": runtime.GOARCH == "arm64", "linux32": false, "armv6l": false, "armv7l": false, "ppc64le": false, "s390x": false,
		"osx": false, "osx64": false, "arm64": false, "win": false, "win32": false, "win64": false,
	}
)

// applySelectors blanks the lines whose comment, such as "# [osx or win]", excludes this host.
func (p *parser) applySelectors(text string) string {
	var out strings.Builder
	number := 0
	for line := range strings.Lines(text) {
		if number++; strings.Contains(line, "#") && excluded(line) {
			p.warn(position(p.Path, number), "skipped: its selector excludes this platform")
			line = "\n"
		}
		out.WriteString(line)
	}
	return out.String()
}

// excluded is false for a comment that is not a selector.
func excluded(line string) bool {
	m := selectorComment.FindStringSubmatch(line)
	if m == nil {
		return false
	}
	s := &selector{tokens: selectorToken().FindAllString(m[1], -1)}
	return !s.or() && !s.invalid && len(s.tokens) == 0
}

// selector evaluates an expression of variables, not, and, or and parentheses.
type selector struct {
	tokens  []string
	invalid bool
}

func (s *selector) take(token string) bool {
	if len(s.tokens) == 0 || s.tokens[0] != token {
		return false
	}
	s.tokens = s.tokens[1:]
	return true
}

func (s *selector) or() bool {
	value := s.and()
	for s.take("or") {
		value = s.and() || value
	}
	return value
}

func (s *selector) and() bool {
	value := s.operand()
	for s.take("and") {
		value = s.operand() && value
	}
	return value
}

func (s *selector) operand() bool {
	if s.take("not") {
		return !s.operand()
	}
	if s.take("(") {
		value := s.or()
		s.invalid = !s.take(")") || s.invalid
		return value
	}
	for name, value := range selectorVariables {
		if s.take(name) {
			return value
		}
	}
	s.invalid = true
	return false
}

// Package lazyre compiles a package-level regular expression at its first use, so that
// it costs a program neither start time nor memory until then.
package lazyre

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// Regexp returns the compiled expression.
type Regexp func() *regexp.Regexp

// New is regexp.MustCompile, deferred. A test binary compiles immediately, so that a
// wrong pattern cannot go unnoticed.
func New(pattern string) Regexp {
	r := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
	if len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") {
		r()
	}
	return r
}

// MatchString calls the method of regexp.Regexp.
func (r Regexp) MatchString(s string) bool { return r().MatchString(s) }

// FindStringSubmatch calls the method of regexp.Regexp.
func (r Regexp) FindStringSubmatch(s string) []string { return r().FindStringSubmatch(s) }

// ReplaceAllString calls the method of regexp.Regexp.
func (r Regexp) ReplaceAllString(s, with string) string { return r().ReplaceAllString(s, with) }

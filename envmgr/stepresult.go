package envmgr

import (
	"strings"
	"unicode"
)

// Bounds of a StepResult: code of packages may have written it.
const (
	maxInstalled = 20_000
	maxText      = 1024
	maxTools     = 100
)

// sane tells whether a result has what a driver of ours would write.
func (r StepResult) sane() bool {
	if len(r.Packages) > maxInstalled || len(r.Fetched) > maxInstalled || len(r.Tools) > maxTools {
		return false
	}
	for name, version := range r.Tools {
		if !plain(name) || !plain(version) {
			return false
		}
	}
	for _, list := range [][]Package{r.Packages, r.Fetched} {
		for _, p := range list {
			if p.Name == "" || p.Version == "" || !plain(p.Name) || !plain(p.Version) || !plain(p.Build) || !plain(p.Manager) || !plain(p.Source) || !plain(p.Project) || !plain(p.Options) || !plain(p.SHA256) || !plain(p.MD5) || len(p.URL) > 2*MaxURL || strings.ContainsFunc(p.URL, unicode.IsControl) {
				return false
			}
		}
	}
	if p := r.Platform; p != nil {
		return plain(p.OS) && plain(p.Arch) && plain(p.Libc) && plain(p.Interpreter) && plain(p.Version)
	}
	return true
}

func plain(s string) bool { return len(s) <= maxText && !strings.ContainsFunc(s, unicode.IsControl) }

// shown is text of a step as people may see it: without control characters, and no
// longer than most bytes.
func shown(s string, most int) string {
	s = strings.Map(func(r rune) rune {
		if r == '\n' || !unicode.IsControl(r) && !unicode.Is(unicode.Cf, r) {
			return r
		}
		return -1
	}, strings.ToValidUTF8(s, "?"))
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "..."
}

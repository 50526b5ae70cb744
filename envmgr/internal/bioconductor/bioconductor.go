// Package bioconductor knows how a Bioconductor mirror names its releases.
package bioconductor

import "skerry.internal/internal/base/lazyre"

var (
	release    = lazyre.New(`^[0-9]{1,2}\.[0-9]{1,2}$`)
	repository = lazyre.New(`/packages/([0-9]{1,2}\.[0-9]{1,2})/(?:bioc|data/annotation|data/experiment|workflows|books)/src/contrib(?:/|$)`)
)

// IsRelease reports whether text is the number of a release, such as 3.19.
func IsRelease(text string) bool { return release().MatchString(text) }

// ReleaseOf returns the release in the source of a package, or "" for another repository.
func ReleaseOf(source string) string {
	if m := repository().FindStringSubmatch(source); m != nil {
		return m[1]
	}
	return ""
}

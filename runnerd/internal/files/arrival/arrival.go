// Package arrival recognizes the commits with which a workspace arrives on a runner for a visit, or back at its home.
//
// Each move needs a commit of the new epoch. The agent has not asked for a visit, so such a commit is not
// listed in the history, is not compared by a diff, and does not count as a snapshot that is kept.
package arrival

import (
	"slices"
	"strings"

	"skerry.internal/cas"
)

// prefix makes the commit an adoption wherever it is shown.
const prefix = "adoption:visit "

// Source returns the source of the commit that continues another runner's.
func Source(from cas.Commit) string { return prefix + from.Digest.String() }

// Is reports whether a commit only records an arrival.
func Is(c cas.Commit) bool { return strings.HasPrefix(c.Source, prefix) && c.Tree == c.ParentTree }

// Without removes the arrivals from a log, in place.
func Without(log []cas.Commit) []cas.Commit { return slices.DeleteFunc(log, Is) }

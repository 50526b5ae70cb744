// Package starter names the base environments that a runner builds on first use.
package starter

import "strings"

// The starter bases.
const (
	Python = "python-base"
	R      = "r-base"
)

// Is reports whether name, in any case, is that of a starter base.
func Is(name string) bool {
	name = strings.ToLower(name)
	return name == Python || name == R
}

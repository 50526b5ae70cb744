// Package input validates and truncates what callers and runners send.
package input

import (
	"regexp"
	"strings"

	"skerry.internal/internal/api/wspath"
)

// Limits on input, in bytes unless the name has another unit.
const (
	MaxDetail    = 1024
	MaxDigest    = 128 // also ids and states; valid ones are shorter
	MaxLabelText = 256
	MaxPath      = 4096
	MaxWaitMS    = 30_000
)

// NamePattern is what agents, runners and projects may be called.
var NamePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// NameRemedy describes NamePattern.
const NameRemedy = "use 1 to 63 of a-z 0-9 . _ - and start with a letter or digit"

// CheckPath gives a workspace-relative path without empty and "." components.
func CheckPath(field, p string) (string, error) {
	if err := wspath.CheckLiteral(field, p); err != nil {
		return "", err
	}
	return wspath.Clean(field, p)
}

// Clip cuts at a character's edge.
func Clip(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "")
}

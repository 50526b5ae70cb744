// Package input validates and truncates what callers and runners send.
package input

import (
	"path"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

// Limits on input, in bytes unless the name has another unit.
const (
	MaxDetail    = 1024
	MaxDigest    = 128 // also ids and states; valid ones are shorter
	MaxLabelText = 256
	MaxPath      = 4096
	maxPathName  = 255
	MaxWaitMS    = 30_000
)

// NamePattern is what agents, runners and projects may be called.
var NamePattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,62}$`)

// NameRemedy describes NamePattern.
const NameRemedy = "use 1 to 63 of a-z 0-9 . _ - and start with a letter or digit"

// CheckPath gives a workspace-relative path without empty and "." components.
func CheckPath(field, p string) (string, error) {
	outside := func(what string) error {
		e := problem.New(connect.CodeInvalidArgument, problem.PathOutside, "use a path relative to the workspace root, without ..", "%s", what)
		e.Field = field
		return e
	}
	switch {
	case len(p) > MaxPath:
		return "", problem.Limit(field, "4096 bytes", "use a shorter path")
	case strings.ContainsRune(p, 0):
		return "", problem.Invalid(field, "remove the NUL byte", "path has a NUL byte")
	case strings.HasPrefix(p, "/"):
		return "", outside("path is absolute")
	}
	for name := range strings.SplitSeq(p, "/") {
		if name == ".." {
			return "", outside("path has a .. component")
		}
		if len(name) > maxPathName {
			return "", problem.Limit(field, "255 bytes per path component", "use shorter names")
		}
	}
	if p = path.Clean(p); p == "." {
		return "", nil
	}
	return p, nil
}

// Clip cuts at a character's edge.
func Clip(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most], "")
}

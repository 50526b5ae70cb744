// Package wspath validates the workspace paths that callers send.
package wspath

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

const (
	maxPath = 4096
	maxName = 255
)

// CutRoot removes the directory at which commands see the workspace.
func CutRoot(p string) (rest string, found bool) {
	if rest, ok := strings.CutPrefix(p, "/workspace"); ok && (rest == "" || rest[0] == '/') {
		return strings.TrimLeft(rest, "/"), true
	}
	return p, false
}

// Clean returns p relative to the workspace, without empty and "." components.
// The root is "". Clean does not look at symlinks.
func Clean(field, p string) (string, error) {
	p, _ = CutRoot(p)
	switch {
	case len(p) > maxPath:
		return "", problem.Limit(field, "4096 bytes", "use a shorter path")
	case strings.ContainsRune(p, 0):
		return "", problem.Invalid(field, "remove the NUL byte", "path has a NUL byte")
	case strings.HasPrefix(p, "/data/"):
		return "", Outside(field, "path is absolute, and only commands can reach volumes")
	case strings.HasPrefix(p, "/tmp/") && field == "path":
		e := Outside(field, "path is absolute, and /tmp is wiped after each command")
		e.Remedy = "keep the file in the workspace, and use a path relative to its root"
		return "", e
	case path.IsAbs(p):
		return "", Outside(field, "path is absolute and not below /workspace")
	}
	clean := path.Clean(p)
	for name := range strings.SplitSeq(p, "/") {
		if name == ".." { // after a symlink, it is not the lexical parent
			e := Outside(field, "path has a .. component")
			if !strings.HasPrefix(clean+"/", "../") {
				e.Remedy = fmt.Sprintf("did you mean %.200q?", clean)
			}
			return "", e
		}
		if len(name) > maxName {
			return "", problem.Limit(field, "255 bytes per path component", "use shorter names")
		}
	}
	if clean == "." {
		return "", nil
	}
	return clean, nil
}

var shellPrefix = regexp.MustCompile(`^(~$|~[\w+-]*/|\$[A-Z_][A-Z_0-9]*(/|$)|\$\{\w+\}|\$\(|[A-Za-z]:\\|\.\\|[a-z][a-z0-9]*://)`)

// CheckLiteral refuses a path that starts with a home directory, a variable, a
// Windows prefix or a URL scheme.
func CheckLiteral(field, p string) error {
	if prefix := shellPrefix.FindString(p); prefix != "" {
		return problem.Invalid(field, "use a path relative to the workspace root, or put ./ before a literal name", "%.64q is not expanded", prefix)
	}
	return nil
}

// Outside is the error for a path that leaves the workspace.
func Outside(field, what string) *problem.Error {
	e := problem.New(connect.CodeInvalidArgument, problem.PathOutside, "use a path relative to the workspace root, without ..", "%s", what)
	e.Field = field
	return e
}

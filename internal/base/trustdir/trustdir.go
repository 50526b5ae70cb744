// Package trustdir checks that no other user can change a path from which Skerry takes
// configuration, programs or credentials.
//
// The rule covers each directory and link that the kernel passes to reach the path, and the path itself:
//
//  1. Its owner is the caller, root, or the user who called sudo.
//  2. Nobody else can write it, by its mode or its ACL. A user's private group counts as that user.
//  3. A directory on the way may be writable if it is sticky, like /tmp, or if it is below
//     a directory that nobody else can enter. So may a file below such a directory.
//  4. The home directory, the paths in ListFile, and the directories above them are accepted as they are.
//     The home is not exempt if it is the path itself.
//
// Windows has other permissions, and nothing is checked there.
package trustdir

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"skerry.internal/internal/base/shellword"
)

// ListFile is relative to the home directory. Each line is a path whose owner and writers the user trusts.
// Unlike a variable, it also reaches ssh sessions, daemons and pilots.
const ListFile = ".config/skerry/trusted-dirs"

// Error names the part of a path that another user can change. Its text has a remedy.
type Error struct {
	// Path is the last such part, so that listing it in ListFile is enough.
	Path string
	// Problem completes a sentence about Path.
	Problem string
	// Own is set if the caller owns Path, and so can change its mode.
	Own bool
}

// Error implements error.
func (e *Error) Error() string {
	path := shellword.Quote(e.Path)
	remedy := "use another directory"
	if e.Own {
		remedy = "check its content and run: chmod go-w " + path
	}
	return fmt.Sprintf("%s %s, who could run commands as you; %s; or if you trust them, run: mkdir -p ~/%s && echo %s >> ~/%s",
		e.Path, e.Problem, remedy, filepath.Dir(ListFile), path, ListFile)
}

// Make creates a directory like os.MkdirAll, unless Check refuses it.
func Make(dir string, mode fs.FileMode) error {
	if err := Check(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return Check(dir) // another user may have created it first
}

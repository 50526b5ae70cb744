// Package bwraptest holds bubblewrap at a moment that a test could not otherwise hit.
package bwraptest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

// Stalled is a bubblewrap that has forked its child and never releases it. Such a child
// does not yet die with its parent.
type Stalled struct {
	t   testing.TB
	dir string
}

// Stall prepares the files for one run of Argv.
func Stall(t testing.TB) Stalled {
	t.Helper()
	s := Stalled{t, t.TempDir()}
	if err := unix.Mkfifo(filepath.Join(s.dir, "gate"), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// Argv returns the command, which must run as the test's user.
func (s Stalled) Argv() []string {
	const script = `exec bwrap --unshare-user --die-with-parent --info-fd 8 --userns-block-fd 9 true 8>"$0/info" 9<>"$0/gate"`
	return []string{"/bin/sh", "-c", script, s.dir}
}

// WantEndedBy waits for the child, calls kill, and fails unless the child ends.
func (s Stalled) WantEndedBy(kill func()) {
	s.t.Helper()
	var info struct {
		Child int `json:"child-pid"`
	}
	waittest.For(s.t, "bubblewrap has a child", func() error {
		text, err := os.ReadFile(filepath.Join(s.dir, "info"))
		return errors.Join(err, json.Unmarshal(text, &info))
	})
	kill()
	waittest.Until(s.t, "bubblewrap's child has ended", func() bool {
		argv, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", info.Child)) // empty for a zombie
		return len(argv) == 0
	})
}

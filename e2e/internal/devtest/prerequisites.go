package devtest

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

// ClientTools is where setup puts what e2e/clients locks.
const ClientTools = "/opt/skerry-tools/clients"

// Others is a coordinator with two runners for clients that are not written in Go.
type Others struct {
	*Apart
	T      *testing.T
	Dir    string
	Python string // of an environment with the project's wheel and the locked packages
	Wheel  string // a package alpha, for environments
}

// Run runs a program as an agent of its own.
func (o *Others) Run(t *testing.T, dir string, more []string, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "SKERRY_CONTEXT="+filepath.Join(o.Dir, "none")), more...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", program, args, err, out)
	}
	if len(out) > 0 {
		t.Logf("%s", out)
	}
}

// NodeScript returns a directory with a script of e2e/clients and its packages.
func NodeScript(t *testing.T, name string) (dir string) {
	t.Helper()
	script, err := os.ReadFile(filepath.Join("../clients", name))
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	WriteFile(t, filepath.Join(dir, name), string(script))
	if err := os.Symlink(filepath.Join(ClientTools, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// RequireOffline keeps an SDK from reaching its makers' hosts.
func RequireOffline(t *testing.T) {
	t.Helper()
	all, err := net.Interfaces()
	for _, i := range all {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			err = errors.New("the interface " + i.Name + " is up")
		}
	}
	suitetest.Require(t, "a network namespace that has only loopback", err)
}

// DebianMirror is made by deploy/scripts/setup.sh.
const DebianMirror = "/opt/skerry-tools/debian/mirror"

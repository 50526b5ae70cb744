package e2e

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
)

// requireOffline keeps an SDK from reaching its makers' hosts.
func requireOffline(t *testing.T) {
	t.Helper()
	all, err := net.Interfaces()
	for _, i := range all {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			err = errors.New("the interface " + i.Name + " is up")
		}
	}
	suitetest.Require(t, "a network namespace that has only loopback", err)
}

func TestE2BSDKs(t *testing.T) {
	t.Parallel()
	requireOffline(t)
	for installed, lock := range map[string]string{"/opt/skerry-tools/e2b/requirements.txt": "clients/e2b/requirements.txt", clientTools + "/package-lock.json": "clients/package-lock.json"} {
		have, err := os.ReadFile(installed)
		if want, _ := os.ReadFile(lock); err == nil && !bytes.Equal(have, want) {
			err = errors.New(lock + " is not what setup installed; run make setup")
		}
		suitetest.Require(t, "E2B's SDKs", err)
	}
	a := newE2B(t, "", `templates: {base: {image: "box:1"}}`)
	a.load("box:1", imagetest.Bash(t))
	for _, c := range [][3]string{{"clients/e2b", "/opt/skerry-tools/e2b/bin/python", "journey.py"}, {nodeScript(t, "e2b.mjs"), "node", "e2b.mjs"}} {
		cmd := exec.CommandContext(t.Context(), c[1], c[2])
		cmd.Dir, cmd.Env = c[0], append(a.variables(), "PYTHONDONTWRITEBYTECODE=1", "HOME="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", c[2], err, out)
		}
	}
	if left := a.control(200, "GET /v2/sandboxes", ""); left != "[]\n" {
		t.Errorf("sandboxes remain: %s", left)
	}
}

package e2b

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

//skerry:test needs=clients,e2b
func TestE2BSDKs(t *testing.T) {
	t.Parallel()
	devtest.RequireOffline(t)
	tooltest.Require(t, "clients", "e2b")
	for installed, lock := range map[string]string{"/opt/skerry-tools/e2b/requirements.txt": "../clients/e2b/requirements.txt", devtest.ClientTools + "/package-lock.json": "../clients/package-lock.json"} {
		have, err := os.ReadFile(installed)
		if want, _ := os.ReadFile(lock); err == nil && !bytes.Equal(have, want) {
			err = errors.New(lock + " is not what setup installed; run make setup")
		}
		suitetest.Require(t, "E2B's SDKs", err)
	}
	a := devtest.NewE2B(t, "", `templates: {base: {image: "box:1"}}`)
	a.Load("box:1", imagetest.Bash(t))
	for _, c := range [][3]string{{"../clients/e2b", "/opt/skerry-tools/e2b/bin/python", "journey.py"}, {devtest.NodeScript(t, "e2b.mjs"), "node", "e2b.mjs"}} {
		cmd := exec.CommandContext(t.Context(), c[1], c[2])
		cmd.Dir, cmd.Env = c[0], append(a.Variables(), "PYTHONDONTWRITEBYTECODE=1", "HOME="+t.TempDir())
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", c[2], err, out)
		}
	}
	if left := control(a, 200, "GET /v2/sandboxes", ""); left != "[]\n" {
		t.Errorf("sandboxes remain: %s", left)
	}
}

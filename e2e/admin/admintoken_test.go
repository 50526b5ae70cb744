package admin

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestAdminTokenCommandEndsALockOut(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	run := func(succeeds bool, want, program string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), filepath.Join(devtest.BinDir, program), args...)
		cmd.Env = d.Env()
		out, err := cmd.CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(out), want) {
			t.Fatalf("%s %v: %v, want %q in:\n%s", program, args, err, want, out)
		}
		return strings.TrimSpace(string(out))
	}
	data := filepath.Join(d.Dir, "data", "coordinator")
	d.Kill() // leaves a stale socket
	run(false, "no coordinator is running", "coordinator", "admin-token", "--data-dir", data)
	d.Start()

	id := "tk_" + strings.Split(d.Ready.Token, "_")[1]
	run(false, "LAST_ADMIN_TOKEN", "skerry", "agent", "archive", "dev")
	run(false, "LAST_ADMIN_TOKEN", "skerry", "token", "revoke", id)
	run(true, "revoked", "skerry", "token", "revoke", id, "--force")
	run(false, "UNAUTHENTICATED", "skerry", "cluster", "status")
	for flag, value := range map[string]string{"--data-dir": data, "--config": devtest.WriteFile(t, d.Dir+"/coordinator.yaml", "data_dir: "+data)} {
		run(true, "is healthy", "skerry", "cluster", "status", "--token", run(true, "sk_", "coordinator", "admin-token", flag, value))
	}
}
